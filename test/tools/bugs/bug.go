package main

import (
	_ "embed"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"rmqbench/results"
)

// maxTime is how long the load of a run may take to find a bug, with its drain.
const maxTime = 10 * time.Minute

var (
	//go:embed bugs.yaml
	knownBugs []byte
	//go:embed aside.yaml
	bugsSetAside []byte

	workloads = []string{"chaos", "upgrade"}
)

// bug is an entry of bugs.yaml or aside.yaml.
type bug struct {
	Issue    int
	Title    string
	Affected string
	Fixed    string
	Profile  string
	Driver   string
	Protocol string // empty: remoting
	InClient bool   `yaml:"inClient"` // the Java client must have the version too
	Broker   map[string]string
	Shows    []string // the metrics that the symptom can refute, as in result.Refuted
	// Coincidence says why the bug cannot be the cause of a symptom that only the affected version had. Such a bug is missed.
	Coincidence string
}

func parseBugLists() (known, aside []bug, _ error) {
	err := errors.Join(
		yaml.UnmarshalWithOptions(knownBugs, &known, yaml.Strict()),
		yaml.UnmarshalWithOptions(bugsSetAside, &aside, yaml.Strict()),
	)
	return known, aside, err
}

// trial returns a run that gets only the version, the topology and the settings of the bug.
func (b bug) trial(workload, version string) trial {
	t := trial{workload: workload, profile: b.Profile, driver: b.Driver, settings: []string{"java.version=" + version}}
	if b.InClient {
		t.settings = append(t.settings, "client.version="+version)
	}
	if b.Protocol != "" {
		t.settings = append(t.settings, "protocol="+b.Protocol)
	}
	for _, key := range slices.Sorted(maps.Keys(b.Broker)) {
		t.settings = append(t.settings, "broker."+key+"="+b.Broker[key])
	}
	return t
}

// symptoms returns those of a run's refuted metrics that the bug can explain, with their values.
func (b bug) symptoms(r result) map[string]string {
	symptoms := maps.Clone(r.Refuted)
	maps.DeleteFunc(symptoms, func(metric, _ string) bool {
		_, ofAnyGroup, _ := strings.Cut(metric, ".")
		return !slices.Contains(b.Shows, metric) && !slices.Contains(b.Shows, ofAnyGroup)
	})
	return symptoms
}

// mayOverlap reports whether two metrics are the same, or whether one is a group's part of the other.
func mayOverlap(a, b string) bool {
	return a == b || strings.HasSuffix(a, "."+b) || strings.HasSuffix(b, "."+a)
}

// outcome is a row of the table.
type outcome struct {
	isFound bool
	isOpen  bool // a run that it needs has not been made
	text    string
}

// judge tries the workloads on the affected version until one shows the bug, and then tries that one on the fixed version.
// The bug is found if a check that its symptom concerns is refuted within maxTime, and is not refuted on the fixed version.
// run reports whether the trial has a result.
func (b bug) judge(run func(trial) (result, bool)) (o outcome) {
	var tried []string
	for _, workload := range workloads {
		affected, hasRun := run(b.trial(workload, b.Affected))
		if !hasRun {
			o.isOpen = true
			continue
		}

		symptoms := b.symptoms(affected)
		seen := workload + ": " + affected.describe(symptoms)
		if len(symptoms) == 0 {
			tried = append(tried, seen)
			continue
		}

		fixed, hasRun := run(b.trial(workload, b.Fixed))
		if !hasRun {
			o.isOpen = true
			tried = append(tried, seen+"; the fixed version has not run")
			continue
		}

		// A fixed version that was not judged would lack every symptom.
		isComparable := fixed.Verdict != notStarted && fixed.Verdict != results.ResultIncomplete
		for metric := range b.symptoms(fixed) {
			maps.DeleteFunc(symptoms, func(symptom, _ string) bool { return mayOverlap(symptom, metric) })
		}

		seen += "; fixed version: " + fixed.describe(b.symptoms(fixed))
		if len(symptoms) > 0 && isComparable && affected.took() <= maxTime {
			if b.Coincidence == "" {
				return outcome{isFound: true, text: seen}
			}
			seen += ". " + b.Coincidence
		}
		tried = append(tried, seen)
	}

	o.text = strings.Join(tried, "<br>")
	return o
}
