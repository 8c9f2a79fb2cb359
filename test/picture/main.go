// Command picture runs a program on a pseudo terminal and draws the screen as an SVG, for the README.
//
//	go run ./test/picture -o live.svg -at 'rush' -- bin/rmqbench run flashsale.yaml
//
// It emulates only what rmqbench writes: text, colours, cursor up, and erasing to the end of the line or
// screen.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"

	"github.com/creack/pty"
)

func main() {
	var o options
	flag.StringVar(&o.out, "o", "terminal.svg", "`FILE` of the picture")
	at := flag.String("at", "", "draw the last screen that matches this `REGEXP`; empty: the screen at the end")
	flag.IntVar(&o.columns, "columns", 100, "width of the terminal")
	flag.IntVar(&o.rows, "rows", 40, "lines of the terminal")
	flag.IntVar(&o.first, "first", 0, "draw only the first `N` lines of all output")
	flag.Parse()
	var err error
	if o.at, err = regexp.Compile(*at); err == nil {
		err = o.draw(flag.Args())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "picture:", err)
		os.Exit(1)
	}
}

type options struct {
	out           string
	at            *regexp.Regexp
	columns, rows int
	first         int
}

// draw runs the program to its end and writes the picture.
func (o *options) draw(command []string) error {
	if len(command) == 0 {
		return errors.New("want a command after --")
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Env = append(os.Environ(), "TERM=xterm-256color", "NO_COLOR=")
	terminal, err := pty.StartWithSize(cmd, &pty.Winsize{Rows: uint16(o.rows), Cols: uint16(o.columns)})
	if err != nil {
		return fmt.Errorf("starting %s on a terminal: %w", command[0], err)
	}
	defer terminal.Close()
	shot := o.watch(terminal)
	_ = cmd.Wait() // a run that missed a threshold is worth a picture too
	if shot == nil {
		return fmt.Errorf("no screen matches %q", o.at)
	}
	return os.WriteFile(o.out, svg(shot, o.columns), 0o644)
}

// watch follows the screen until the program ends, and returns the lines to draw.
func (o *options) watch(terminal io.Reader) []line {
	s := &screen{columns: o.columns}
	var shot []line
	s.redraw = func() {
		if lines := s.visible(o.rows); o.at.MatchString(text(lines)) {
			shot = lines
		}
	}
	buffer := make([]byte, 32<<10)
	for {
		n, err := terminal.Read(buffer)
		s.write(buffer[:n])
		if err == nil {
			continue
		}
		s.redraw() // the program has closed the terminal
		if o.first > 0 && shot != nil {
			shot = s.lines[:min(o.first, len(s.lines))]
		}
		return shot
	}
}
