package main

import (
	"io"
	"os"
	"sync"

	"rmqbench/cmd/internal/terminal"
	"rmqbench/report"
	"rmqbench/results"
)

// view shows a run while it goes on: a block on a terminal, lines elsewhere,
// JSON for machines. Nothing it writes is worth failing a measurement for, so
// its errors are left alone.
type view struct {
	mu    sync.Mutex
	live  *report.Live
	brief bool // only what there is to note
}

// newView chooses the form by where standard output goes. Lines that only a
// person wants go to standard error, so that a pipe gets the report alone.
func (s *state) newView(title string, f *runFlags) *view {
	opt := report.LiveOptions{Mode: report.LivePlain, Title: title}
	w := s.stderr
	screen, isTerminal := s.screen(s.stdout)
	switch {
	case f.quiet:
		opt.Mode = report.LiveQuiet
	case f.brief:
	case f.json:
		opt.Mode, w = report.LiveJSON, s.stdout
	case isTerminal:
		opt.Mode, opt.Color, w = report.LiveTerminal, screen.Color, s.stdout
		opt.Width, opt.ControlTag = widthNow(w), screen.ControlTag
	}
	return &view{live: report.NewLive(w, opt), brief: f.brief}
}

// widthNow asks for the width at each redraw: windows are resized.
func widthNow(w io.Writer) func() int {
	f := terminal.Unwrap(w).(*os.File)
	return func() int { return terminalWidth(f) }
}

func (v *view) show(snap results.Snapshot) {
	if v.brief {
		return
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	_ = v.live.Show(snap)
}

func (v *view) note(text string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	_ = v.live.Note(text)
}

func (v *view) done() {
	v.mu.Lock()
	defer v.mu.Unlock()
	_ = v.live.Done()
}
