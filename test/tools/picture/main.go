// Command picture runs a program on a pseudo terminal and draws the screen as an SVG, for the README.
//
//	go run ./test/tools/picture -o live.svg -at 'rush' -- bin/rmqbench run flashsale.yaml
//
// The drawing is left to charmbracelet/freeze, which `make bin/freeze` builds. freeze knows no cursor movements, so this
// program selects the screen.
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/creack/pty"
)

func main() {
	var o options
	flag.StringVar(&o.out, "o", "terminal.svg", "`FILE` of the picture")
	at := flag.String("at", "", "draw the last screen that matches this `REGEXP`; empty: the screen at the end")
	flag.IntVar(&o.columns, "columns", 100, "width of the terminal")
	flag.IntVar(&o.rows, "rows", 40, "lines of the terminal")
	flag.StringVar(&o.whole, "whole", "", "also draw the command and all its output into `FILE`")
	flag.StringVar(&o.freeze, "freeze", "bin/freeze", "path of the `PROGRAM` freeze")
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
	whole         string
	freeze        string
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

	output, _ := io.ReadAll(terminal) // on Linux, a terminal that the program has closed ends with an error
	shot, whole := o.replay("$ " + strings.Join(command, " ") + "\n" + string(output))
	_ = cmd.Wait() // a run that missed a threshold is worth a picture too
	if shot == "" {
		return fmt.Errorf("no screen matches %q; the output was:\n%s", o.at, whole)
	}
	if o.whole != "" {
		err = o.writeSVG(o.whole, whole)
	}

	return errors.Join(err, o.writeSVG(o.out, shot))
}

var (
	cursorUp = regexp.MustCompile(`\x1b\[(\d+)A`)
	erasure  = regexp.MustCompile(`\x1b\[[JK]|\r`)
	style    = regexp.MustCompile(`\x1b\[\d*m`)
)

// replay returns the last screen that matched, and all that remains at the end. It relies on how rmqbench redraws: it moves
// the cursor up, and replaces everything below it.
func (o *options) replay(output string) (shot, whole string) {
	var lines []string
	moves := cursorUp.FindAllStringSubmatch(output, -1)
	for i, frame := range cursorUp.Split(erasure.ReplaceAllString(output, ""), -1) {
		if i > 0 {
			up, _ := strconv.Atoi(moves[i-1][1]) // it has only digits
			lines = lines[:max(0, len(lines)-up)]
		}
		lines = slices.AppendSeq(lines, strings.Lines(frame))
		if screen := strings.Join(lines[max(0, len(lines)-o.rows):], ""); o.at.MatchString(style.ReplaceAllString(screen, "")) {
			shot = screen
		}
	}

	return shot, strings.Join(lines, "")
}

// asColours replaces bold and faint, which freeze ignores, with white and grey.
var asColours = strings.NewReplacer("\x1b[1m", "\x1b[97m", "\x1b[2m", "\x1b[38;5;245m")

// writeSVG draws light text on a dark background, which works on light and dark pages. It names the viewer's fonts, because
// freeze would embed its own.
func (o *options) writeSVG(file, screen string) error {
	cmd := exec.Command(o.freeze, "--language=ansi", "--output="+file, "--wrap="+strconv.Itoa(o.columns), "--border.radius=8",
		"--font.family=ui-monospace,SFMono-Regular,Menlo,Consolas,DejaVu Sans Mono,monospace")
	cmd.Stdin = strings.NewReader(asColours.Replace(strings.TrimSuffix(screen, "\n")))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("drawing %s: %w\n%s", file, err, out)
	}
	return nil
}
