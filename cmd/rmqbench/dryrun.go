package main

import (
	"fmt"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// dryRun prints what a run would do.
func (s *state) dryRun(j *runner.Job, f *runFlags) error {
	out := f.out
	if out == "" {
		_, name, _ := strings.Cut(results.ID(time.Time{}, j.Plan.Name, j.Profile.Name), "-")
		out = results.DefaultRoot + "/<UTC time>-" + name
	} else if f.repeat > 1 {
		out += fmt.Sprintf(", one directory for each of %d runs", f.repeat)
	}
	if f.json {
		return s.printJSON(struct {
			Plan   any            `json:"plan"`
			Target string         `json:"target"`
			Out    string         `json:"out"`
			Shard  *results.Shard `json:"shard,omitempty"`
		}{j.Plan, describeTarget(j), out, j.Describe().Shard})
	}
	lines, shard := []string{"Target: " + describeTarget(j), "Results: " + out}, j.Options.Shard
	if shard.Of > 1 {
		lines = append(lines, fmt.Sprintf("Shard: %d of %d (from 0) of run %s", shard.Index, shard.Of, shard.RunID))
	}
	if !shard.Start.IsZero() {
		lines = append(lines, "Start: "+shard.Start.UTC().Format(time.RFC3339))
	}
	if lines = append(lines, j.Warnings...); j.Unchecked != nil {
		lines = append(lines, j.Unchecked.Error())
	}
	const curveHeight = 10 // lines
	screen, _ := s.screen(s.stdout)
	return s.printf("%s\n%s\n%sNothing was started.\n", j.Plan.Summary(), j.Plan.Curve(min(screen.Width, 100)-12, curveHeight), asLines(lines))
}

// asLines ends each text with a newline.
func asLines(all []string) string {
	if len(all) == 0 {
		return ""
	}
	return strings.Join(all, "\n") + "\n"
}

// describeTarget describes what would be measured, and by which driver.
func describeTarget(j *runner.Job) string {
	p := j.Profile
	what := p.Name
	if p.Kind == profiles.External {
		what += ", the cluster of " + strings.Join(p.NameServers, ";")
	} else {
		var nodes []string
		for _, n := range p.Nodes {
			nodes = append(nodes, n.Name)
		}
		what += fmt.Sprintf(", %s nodes that are started for it (%s)", p.Kind, strings.Join(nodes, ", "))
		if j.WarmsUp() {
			what += " and warmed up first"
		}
	}
	return what + ", by " + j.Options.Driver
}
