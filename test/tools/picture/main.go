// Command picture runs a program on a pseudo terminal and draws the screen as an SVG, for the README.
//
//	go run ./test/tools/picture -o live.svg -at 'rush' -- bin/rmqbench run flashsale.yaml
//
// It emulates only what rmqbench writes: text, colours, cursor up, and erasing to the end of the line or
// screen.
package main

import (
	"errors"
	"flag"
	"fmt"
	"html"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/creack/pty"
)

func main() {
	var o options
	flag.StringVar(&o.out, "o", "terminal.svg", "`FILE` of the picture")
	at := flag.String("at", "", "draw the last screen that matches this `REGEXP`; empty: the screen at the end")
	flag.IntVar(&o.columns, "columns", 100, "width of the terminal")
	flag.IntVar(&o.rows, "rows", 40, "lines of the terminal")
	flag.StringVar(&o.whole, "whole", "", "also draw the command and all its output into `FILE`")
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
	shot, whole := o.watch(terminal, "$ "+strings.Join(command, " "))
	_ = cmd.Wait() // a run that missed a threshold is worth a picture too
	if shot == nil {
		return fmt.Errorf("no screen matches %q", o.at)
	}
	if o.whole != "" {
		err = os.WriteFile(o.whole, svg(whole, o.columns), 0o644)
	}
	return errors.Join(err, os.WriteFile(o.out, svg(shot, o.columns), 0o644))
}

// watch follows the screen until the program ends, and returns the screen that matched and all that remains.
func (o *options) watch(terminal io.Reader, prompt string) (shot, whole []line) {
	s := &screen{columns: o.columns}
	s.write([]byte(prompt + "\r\n"))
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
		return shot, s.lines
	}
}

// cell is one character with its style, the numbers of an SGR sequence.
type cell struct {
	char  rune
	style string
}

type line []cell

// screen is the terminal's content, including what has scrolled out.
type screen struct {
	columns  int
	lines    []line
	row, col int
	style    string
	rest     []byte // an unfinished character or sequence
	redraw   func() // called before the cursor moves up, when a frame is complete
}

func (s *screen) write(b []byte) {
	b = append(s.rest, b...)
	s.rest = nil
	for len(b) > 0 {
		if b[0] == '\x1b' {
			n := s.applyEscape(b)
			if n == 0 {
				s.rest = slices.Clone(b)
				return
			}
			b = b[n:]
			continue
		}
		if !utf8.FullRune(b) {
			s.rest = slices.Clone(b)
			return
		}
		r, n := utf8.DecodeRune(b)
		s.put(r)
		b = b[n:]
	}
}

// applyEscape executes "ESC [ numbers letter" and returns its length, or 0 if it is incomplete.
func (s *screen) applyEscape(b []byte) int {
	for i := 2; i < len(b); i++ {
		if b[i] < '@' || b[i] > '~' {
			continue
		}
		numbers := string(b[2:i])
		switch b[i] {
		case 'A':
			s.redraw()
			n, _ := strconv.Atoi(numbers)
			s.row = max(0, s.row-n)
		case 'K', 'J':
			s.ensureRow()
			s.lines[s.row] = s.lines[s.row][:min(s.col, len(s.lines[s.row]))]
			if b[i] == 'J' {
				s.lines = s.lines[:s.row+1]
			}
		case 'm':
			s.style = strings.TrimPrefix(numbers, "0")
		}
		return i + 1
	}
	return 0
}

func (s *screen) put(r rune) {
	switch r {
	case '\n':
		s.row++
		return
	case '\r':
		s.col = 0
		return
	}
	if s.col >= s.columns {
		s.row, s.col = s.row+1, 0
	}
	s.ensureRow()
	for len(s.lines[s.row]) <= s.col {
		s.lines[s.row] = append(s.lines[s.row], cell{char: ' '})
	}
	s.lines[s.row][s.col] = cell{r, s.style}
	s.col++
}

// ensureRow creates the cursor's line if necessary.
func (s *screen) ensureRow() {
	for len(s.lines) <= s.row {
		s.lines = append(s.lines, nil)
	}
}

// visible copies the last lines, as many as the terminal has.
func (s *screen) visible(rows int) []line {
	last := s.lines[max(0, len(s.lines)-rows):]
	out := make([]line, len(last))
	for i, l := range last {
		out[i] = slices.Clone(l)
	}
	return out
}

func (l line) String() string {
	var b strings.Builder
	for _, c := range l {
		b.WriteRune(c.char)
	}
	return b.String()
}

func text(lines []line) string {
	var b strings.Builder
	for _, l := range lines {
		b.WriteString(l.String() + "\n")
	}
	return b.String()
}

// Sizes of the picture in pixels.
const (
	cellWidth  = 8.4
	lineHeight = 19
	margin     = 16
	fontSize   = 14
)

// colours of a dark terminal, by SGR number.
var colours = map[string]string{"31": "#ff7b72", "32": "#56d364", "33": "#e3b341", "2": "#8b949e", "": "#e6edf3", "1": "#ffffff"}

// svg draws light text on a dark background, which works on light and dark pages.
func svg(lines []line, columns int) []byte {
	width, height := float64(columns)*cellWidth+2*margin, len(lines)*lineHeight+2*margin
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %d" width="%.0f" height="%d" role="img" `+
		`font-family="ui-monospace,SFMono-Regular,Menlo,Consolas,'DejaVu Sans Mono',monospace" font-size="%d">`+"\n",
		width, height, width, height, fontSize)
	fmt.Fprintf(&b, "<title>rmqbench on a terminal</title>\n<desc>%s</desc>\n", html.EscapeString(text(lines)))
	fmt.Fprintf(&b, `<rect width="%.0f" height="%d" rx="8" fill="#0d1117"/>`+"\n", width, height)
	for i, l := range lines {
		y := margin + i*lineHeight + fontSize
		for from := 0; from < len(l); {
			to := from + 1
			for to < len(l) && l[to].style == l[from].style {
				to++
			}
			span(&b, l[from:to], from, y)
			from = to
		}
	}
	b.WriteString("</svg>\n")
	return []byte(b.String())
}

// span draws cells of one style. Its length is stated, so that columns stay in
// line whatever font the viewer has.
func span(b *strings.Builder, cells line, column, y int) {
	if strings.TrimSpace(cells.String()) == "" {
		return
	}
	style := cells[0].style
	fill, known := colours[style]
	if !known {
		fill = colours[""]
	}
	weight := ""
	if style == "1" {
		weight = ` font-weight="bold"`
	}
	fmt.Fprintf(b, `<text xml:space="preserve" x="%.1f" y="%d" textLength="%.1f" lengthAdjust="spacingAndGlyphs" fill="%s"%s>%s</text>`+"\n",
		margin+float64(column)*cellWidth, y, float64(len(cells))*cellWidth, fill, weight, html.EscapeString(cells.String()))
}
