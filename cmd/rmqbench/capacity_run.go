package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/report"
	"rmqbench/results"
	"rmqbench/workloads/capacity"
)

// Ends of a search that the search itself does not know.
const (
	endTime        = "time"        // --max-time is over
	endInterrupted = "interrupted" // by the user
	endFailed      = "failed"      // the target could not be started, say
)

// open begins the folder of the search, or reads what it has.
func (h *hunt) open() error {
	out := &h.f.run.out
	if *out == "" {
		dir, err := results.NewDir(results.DefaultRoot, results.ID(time.Now(), h.job.plan.Name, h.job.profile.Name)+"-capacity")
		if err != nil {
			return fmt.Errorf("making a folder for the search: %w; name one that can be written with --out", err)
		}
		*out = dir
	}
	kept, err := results.OpenCapacity(*out)
	switch {
	case err == nil && !h.f.run.resume:
		return fmt.Errorf("%s holds a search already: go on with it with --resume, or choose another folder with --out", *out)
	case err == nil:
		return h.adopt(kept)
	case !errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w; nothing was changed; choose another folder with --out", err)
	}
	entries, err := os.ReadDir(*out)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("--out %s: %w", *out, err)
	}
	if len(entries) > 0 {
		return fmt.Errorf("%s holds other files and no search: choose another folder with --out", *out)
	}
	if err := os.MkdirAll(*out, 0o755); err != nil {
		return fmt.Errorf("making the folder of the search: %w", err)
	}
	h.record.Started = time.Now().UTC()
	return h.record.Save(*out)
}

// adopt goes on with a search that was begun, if it is the same one.
func (h *hunt) adopt(kept *results.Capacity) error {
	own := h.record
	why := otherSeries(&results.Run{Workload: own.Workload, Profile: own.Profile, Driver: own.Driver},
		&results.Run{Workload: kept.Workload, Profile: kept.Profile, Driver: kept.Driver})
	if why == "" && !slices.Equal(own.Objectives, kept.Objectives) {
		why = fmt.Sprintf("its objectives (%s, asked for %s)", strings.Join(kept.Objectives, ", "), strings.Join(own.Objectives, ", "))
	}
	if why != "" {
		return fmt.Errorf("%s holds another search: it differs in %s; choose another folder with --out", h.f.run.out, why)
	}
	for _, s := range kept.Steps {
		if s.Rate <= 0 || s.Length <= 0 || s.Outcome == "" {
			return fmt.Errorf("%s in %s is damaged: step %s has no rate or no outcome; choose another folder with --out", results.CapacityFile, h.f.run.out, s.Folder)
		}
	}
	kept.Ask, kept.MaxRate, kept.Tolerance, kept.Tool = own.Ask, own.MaxRate, own.Tolerance, own.Tool
	kept.Latencies, kept.Peak = own.Latencies, own.Peak
	h.record = kept
	if _, at := capacity.Next(h.options, h.done()); at.End != "" { // its answer can be planned with on any machine
		return nil
	}
	return otherMachine(h.f.run.out, kept.Environment)
}

func (h *hunt) done() []capacity.Result {
	var all []capacity.Result
	for _, s := range h.record.Steps {
		all = append(all, capacity.Result{
			Step: capacity.Step{Rate: s.Rate, Length: s.Length, Hold: s.Hold}, Outcome: capacity.Outcome(s.Outcome), Need: s.Need,
		})
	}
	return all
}

// search makes steps until it has the answer, the time is over, or the user interrupts
// it. Each step is saved at once. An error ends the search.
//
// A run that cannot be started is tried once more: a machine that is busy enough
// keeps a target from answering in time.
func (h *hunt) search() error {
	failures := 0
	for {
		step, at := capacity.Next(h.options, h.done())
		end := string(at.End)
		switch {
		case end != "":
		case h.stop.ctx.Err() != nil:
			end = endInterrupted
		case time.Since(h.began)+h.estimate(step) > h.f.maxTime:
			end = endTime
		}
		h.record.Answer.End = end
		capacity.AnswerOf(h.record, at)
		if end != "" {
			return nil
		}
		h.record.Finished = time.Time{}
		made, err := h.step(step)
		if codeOf(err) == exitFailed && failures == 0 && h.stop.ctx.Err() == nil {
			failures++
			h.say("  not started, trying again · %v\n", err)
			continue
		}
		if err != nil {
			h.record.Answer.End = endFailed
			return err
		}
		failures = 0
		if made != nil {
			h.record.Steps = append(h.record.Steps, *made)
			h.tell(made)
		}
		if err := h.record.Save(h.f.run.out); err != nil {
			return failed(err)
		}
	}
}

// step runs the workload at a rate and judges the result. It returns nil if it was
// interrupted.
func (h *hunt) step(step capacity.Step) (*results.CapacityStep, error) {
	kind := "step"
	if step.Hold {
		kind = "hold"
	}
	h.say("Step %d, %s: %s at %s\n", len(h.record.Steps)+1, kind, h.record.Phase, report.Rate(step.Rate))
	rec, seen, err := h.run(h.settings(step), h.thresholds(), h.interval(step))
	if err != nil || rec == nil {
		return nil, err
	}
	made := h.measure(step, rec, seen)
	h.learn(rec, seen)
	return made, nil
}

// run makes one run in a folder of its own. Its record is nil when the run was
// interrupted; what it has is kept all the same.
func (h *hunt) run(sets ...[]string) (*results.Record, *witness, error) {
	own := h.f.run
	own.set = slices.Concat(append([][]string{own.set}, sets...)...)
	own.out, own.resume = h.freeFolder(), false
	if _, isTerminal := h.s.screen(h.s.stdout); !isTerminal {
		own.brief = true // the search has its own progress
	}
	own.quiet, own.json = own.quiet || own.json, false
	j, err := h.s.job(h.workload, &own)
	if err != nil {
		return nil, nil, err
	}
	seen := newWitness(h.record.Phase, j)
	ending := (&attempt{s: h.s, job: j, stop: h.stop, out: own.out, observe: seen.observer()}).do()
	rec, err := results.Open(own.out)
	if err != nil {
		return nil, nil, failed(errors.Join(ending, err))
	}
	if h.stop.ctx.Err() != nil && rec.Run.Verdict.Status == results.Incomplete {
		h.record.Runs = append(h.record.Runs, results.CapacityBroken{Folder: filepath.Base(own.out), Reason: firstReason(&rec.Run)})
		return nil, nil, nil
	}
	if len(rec.Run.Phases) == 0 { // the target did not start, say
		return nil, nil, ending
	}
	return rec, seen, nil
}

// freeFolder names the folder of the next run. That of a run which was killed
// stays as it is.
func (h *hunt) freeFolder() string {
	for n := 1; ; n++ {
		dir := filepath.Join(h.f.run.out, fmt.Sprintf("%02d", n))
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir
		}
	}
}

// settings make the workload that of a step: an ordinary run could be given them.
func (h *hunt) settings(step capacity.Step) []string {
	plan, factor := h.job.plan, step.Rate/h.base
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	sets := []string{"intensity=" + number(plan.Intensity*factor)}
	if step.Length != 1 {
		sets = append(sets, "scale="+strconv.FormatFloat(plan.Scale*step.Length, 'g', 12, 64)) // 0.669, not 0.6689999999999999
	}
	return append(sets, h.room(factor)...)
}

// interval gives a step with a short phase enough intervals for judgeSendQueue.
func (h *hunt) interval(step capacity.Step) []string {
	own := h.job.plan.Limits.Interval
	phase := time.Duration(float64(phaseOf(h.job.plan, h.record.Phase).Duration) * step.Length)
	if interval := stepInterval(own, phase); interval != own {
		return []string{fmt.Sprintf("limits.interval=%dus", interval.Microseconds())}
	}
	return nil
}

// room lets producers have enough messages in flight that none is dropped before an
// objective on latency is certainly missed.
func (h *hunt) room(factor float64) (sets []string) {
	const most = 65536
	wait := 0.1 // seconds
	for _, o := range h.slos {
		if o.Op == results.OpSend && o.Unit == "us" {
			wait = max(wait, 2*o.Value/1e6)
		}
	}
	for _, p := range h.job.plan.Producers {
		top := 0.
		for _, ph := range h.job.plan.Phases {
			for _, a := range ph.Arrivals {
				if a.Producer == p.Name && len(a.Rate) > 0 {
					top = max(top, a.Peak()*factor)
				}
			}
		}
		need := int(top*wait/float64(max(1, p.Count*p.Batch))) + 1
		if need > p.MaxInFlight {
			// A workload without the section has one producer group, which --set may add to.
			sets = append(sets, fmt.Sprintf("producers.%s.maxInFlight=%d", p.Name, min(need, most)))
		}
	}
	return sets
}

// thresholds have the run judge the objectives itself.
func (h *hunt) thresholds() []string {
	if len(h.f.slo) == 0 {
		return nil
	}
	all := []string{}
	for _, o := range h.slos {
		if !o.lag {
			all = append(all, o.Text)
		}
	}
	list, _ := json.Marshal(all) // strings always can
	text := strings.NewReplacer(`\u003c`, "<", `\u003e`, ">").Replace(string(list))
	return []string{"thresholds=" + text}
}

// learn takes from the first step what is the same in all steps.
func (h *hunt) learn(rec *results.Record, seen *witness) {
	c := h.record
	if c.Environment.Cores > 0 {
		return
	}
	c.Environment, c.Calibration, c.Profile = rec.Run.Environment, rec.Run.Calibration, rec.Run.Profile
	c.Brokers, c.Replicas = max(1, seen.masters), max(1, seen.replicas)
	if h.job.profile.Kind != profiles.External {
		c.NodeCores = c.Environment.Cores
		if n := h.job.profile.MaxProcs; n > 0 {
			c.NodeCores = min(n, c.NodeCores)
		}
	}
}

// say tells the user how the search goes.
func (h *hunt) say(format string, args ...any) {
	if !h.f.run.quiet && !h.f.run.json {
		h.s.say(format, args...)
	}
}

// tell prints the result of a step.
func (h *hunt) tell(made *results.CapacityStep) {
	if h.f.run.json {
		_ = json.NewEncoder(h.s.stdout).Encode(struct {
			Event string                `json:"event"`
			Step  *results.CapacityStep `json:"step"`
		}{"step", made})
		return
	}
	var parts []string
	for _, o := range made.Objectives {
		parts = append(parts, o.Expression+": "+o.Actual)
	}
	if made.Reason != "" && made.Outcome != string(capacity.Missed) || len(parts) == 0 {
		parts = []string{made.Reason}
	}
	h.say("  %s · %s\n", made.Outcome, strings.Join(parts, " · "))
}

// conclude plans, keeps the result and reports it. One that cannot be kept is reported all the
// same.
func (h *hunt) conclude() error {
	c := h.record
	c.Plan = capacity.PlanFor(c)
	over := c.Answer.End != endInterrupted && c.Answer.End != endTime && c.Answer.End != endFailed
	if over && c.Finished.IsZero() { // a new plan does not make the search longer
		c.Finished = time.Now().UTC()
	}
	unsaved := c.Save(h.f.run.out)
	page, err := report.SaveCapacity(c, h.f.run.out, h.s.language())
	unsaved = cmp.Or(unsaved, err)
	switch {
	case h.f.run.json:
		err = json.NewEncoder(h.s.stdout).Encode(struct {
			Event    string            `json:"event"`
			Dir      string            `json:"dir"`
			Capacity *results.Capacity `json:"capacity"`
		}{"result", h.f.run.out, c})
	case h.f.markdown:
		_, err = fmt.Fprint(h.s.stdout, report.CapacityMarkdown(c, h.s.language()))
	default:
		screen, _ := h.s.screen(h.s.stdout)
		more := ""
		if unsaved == nil {
			more = "Report: " + page + "\n"
		}
		_, err = fmt.Fprintf(h.s.stdout, "\n%s\n%s", report.CapacityText(c, screen), more)
	}
	return cmp.Or(unsaved, err)
}

// ending turns the end of the search into an exit code, with the sentence that is
// worth repeating below the report.
func (h *hunt) ending() error {
	c := h.record
	so := "no rate has met the objectives so far"
	if c.Answer.Rate > 0 {
		so = fmt.Sprintf("%s at %s has met the objectives so far", c.Phase, report.Rate(c.Answer.Rate))
	}
	again := "go on with --resume --out " + h.f.run.out
	switch c.Answer.End {
	case string(capacity.None):
		return &exitError{exitThreshold, fmt.Errorf("no rate meets the objectives: at %s, %s", report.Rate(c.Answer.Missed), lastReason(c, capacity.Missed))}
	case string(capacity.Blind):
		return &exitError{exitInvalid, fmt.Errorf("no rate could be measured: at %s, %s", report.Rate(c.Answer.Unmeasurable), lastReason(c, capacity.Invalid))}
	case string(capacity.TooShort):
		return wrong(fmt.Errorf("no step can be long enough: %s; ask for a lower percentile, or write a higher rate into the workload", lastReason(c, capacity.Short)))
	case string(capacity.OutOfSteps):
		return failed(fmt.Errorf("the search did not end within %d steps, because the target is too unsteady: %s; try a larger --tolerance", len(c.Steps), so))
	case endTime:
		return failed(fmt.Errorf("the next step would have ended after --max-time %s: %s; %s and a new --max-time", h.f.maxTime, so, again))
	case endInterrupted:
		return failed(fmt.Errorf("%w: %s; %s", context.Cause(h.stop.ctx), so, again))
	}
	return nil
}

func lastReason(c *results.Capacity, outcome capacity.Outcome) string {
	for _, s := range slices.Backward(c.Steps) {
		if s.Outcome == string(outcome) {
			return strings.TrimSuffix(s.Reason, ".")
		}
	}
	return "no reason is recorded"
}
