package main

import (
	"cmp"
	"errors"
	"path/filepath"

	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/report"
	"rmqbench/report/live"
	"rmqbench/report/tty"
	"rmqbench/results"
	"rmqbench/results/export"
	"rmqbench/workloads/runner"
)

// runPrinter is the runner.SeriesObserver of the commands. It shows each run while it is in progress,
// writes its report files, and prints its result.
type runPrinter struct {
	s        *state
	flags    *runFlags
	brief    bool             // no live view, and one line per run: the runs are part of a larger command
	silent   bool             // do not print results
	drill    bool             // Ctrl-C and SIGTERM end only the load, once that has begun
	observes bool             // Ctrl-C and SIGTERM end the run normally, once it has begun
	endpoint *export.Endpoint // nil without --metrics

	view        *liveView         // of the run in progress
	ended       []*results.Record // without their timelines
	last, worst error             // outcome of the latest and of the worst run, with their exit codes
}

func (p *runPrinter) Note(text i18n.Message) {
	if !p.flags.quiet {
		p.s.note(text)
	}
}

func (p *runPrinter) RunStarting(j *runner.Job) runner.Observer {
	p.view = p.newView(p.s.sprintf("%s on %s by %s", j.Plan.Name, j.Profile.Name, j.Describe().DriverLabel()))
	p.s.stop.setNote(p.view.Note)
	return p.view
}

func (p *runPrinter) RunEnded(r runner.Result) {
	if !r.Kept {
		p.view.done()
	}

	p.s.bugs.Record(r.Err)
	p.last = r.Err
	if rec := r.Record; rec != nil {
		p.ended = append(p.ended, &results.Record{Dir: rec.Dir, Run: rec.Run, Recovered: rec.Recovered})
		if !r.Kept || !isFile(filepath.Join(rec.Dir, results.ReportFile)) { // the generator may have been killed before the report
			p.s.bugs.Catch(func() { p.s.saveReport(rec) }) // a series can go on without the page
		}
		p.last = worseOutcome(errors.Join(r.Err, p.printResult(rec, r.Kept)), verdictError(&rec.Run))
		if !r.Kept && (p.silent || p.brief || p.flags.repeat > 1) {
			p.noteLeftovers(&rec.Run)
		}
	}

	p.worst = worseOutcome(p.worst, p.last)
}

// noteLeftovers says what a run has left on its cluster. It is for the runs whose summary is not shown.
func (p *runPrinter) noteLeftovers(run *results.Run) {
	for _, reason := range run.Verdict.Reasons {
		if reason.Code == "cleanup.failed" || reason.Code == "cleanup.heldPulls" {
			p.Note(reason)
		}
	}
}

func (p *runPrinter) printResult(rec *results.Record, kept bool) error {
	switch {
	case p.silent:
	case p.flags.json:
		return p.s.printJSON(struct {
			Event string       `json:"event"`
			Dir   string       `json:"dir"`
			Run   *results.Run `json:"run"`
		}{"result", rec.Dir, &rec.Run})
	case p.flags.quiet, p.brief:
		path := filepath.Join(rec.Dir, results.ReportFile)
		if !isFile(path) {
			path = rec.Dir
		}
		return p.s.printf("%s · %s\n", report.Line(rec, p.s.screen()), path)
	case kept:
		p.s.logf("%s is complete and is kept.\n", rec.Dir)
	case p.flags.repeat > 1:
		p.s.logf("%s\n", report.Line(rec, tty.Options{Lang: p.s.language()}))
	}

	return nil
}

// summarize sets the summary of the runs so far, unless another format was chosen.
func (p *runPrinter) summarize() {
	switch s := p.s; {
	case len(p.ended) == 0 || p.flags.json || p.flags.quiet:
	case p.flags.repeat > 1:
		footer := s.sprintf("Details: rmqbench report %s", cmp.Or(p.flags.out, p.ended[len(p.ended)-1].Dir))
		s.summary = report.SeriesSummary(p.ended, p.flags.repeat, s.summaryScreen(), footer)
	default:
		s.summarizeRun(p.ended[0])
	}
}

// liveView is the runner.LoadObserver that shows a run in progress: as a redrawn block on a terminal, otherwise
// as lines or JSON. It ignores write errors, which should not fail a measurement. Its methods never wait for
// the output, so /metrics stays current while nobody reads the view.
type liveView struct {
	display  *spool.Queue
	live     *live.View       // only the jobs of display use it
	brief    bool             // show only notes
	loading  func()           // is called when the load has made progress
	endpoint *export.Endpoint // nil without --metrics
	page     *runPage
}

// newView chooses the form by the flags and by whether standard output is a terminal. Plain progress lines go
// to standard error, so that a pipe receives only the report.
func (p *runPrinter) newView(title string) *liveView {
	s, f := p.s, p.flags
	opt := live.Options{Mode: live.Plain, Title: title, Lang: s.language()}
	w := s.stderr
	screen, isTerminal := s.terminalOptions(s.stdout)
	switch {
	case f.quiet:
		opt.Mode = live.Quiet
	case p.brief:
	case f.json:
		opt.Mode = live.JSON
		w = s.stdout
	case isTerminal:
		opt.Mode = live.Terminal
		opt.Color = screen.Color
		w = s.stdout
		opt.ControlTag = screen.ControlTag
		opt.Width = func() int { return s.screen().Width } // the window may be resized
	}

	return &liveView{
		display:  s.display,
		live:     live.New(w, opt),
		brief:    p.brief,
		endpoint: p.endpoint,
		page:     &f.page,
		loading: func() {
			if p.drill {
				s.stop.drilling.Store(true)
			}
			if p.observes {
				s.stop.observing.Store(true)
			}
		},
	}
}

func (v *liveView) LoadStarting(run *results.Run) {
	if v.endpoint != nil {
		v.endpoint.Begin(run)
	}
}

func (v *liveView) Progress(snap results.Snapshot) {
	v.loading()
	if v.endpoint != nil {
		v.endpoint.Update(snap)
	}
	if v.brief {
		return
	}

	snap.Latencies = nil // the view needs no histograms, and they are too large to wait in the queue
	v.display.Offer(func() { _ = v.live.Show(snap) }, v.reportSkip)
}

func (v *liveView) Note(text i18n.Message) {
	v.display.Offer(func() { _ = v.live.Note(text) }, v.reportSkip)
}

func (v *liveView) reportSkip(n int) { _ = v.live.Note(spool.DescribeSkipped(n)) }

func (v *liveView) done() {
	v.display.Add(func() { _ = v.live.Done() })
}

// DirCreated implements runner.DirObserver.
func (v *liveView) DirCreated(dir string) { v.page.follow(dir) }
