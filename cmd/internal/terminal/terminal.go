// Package terminal keeps untrusted text from controlling a terminal. Names in runs, archives
// and workloads, remarks of brokers, logs of nodes and messages may all hold escape sequences.
// Each program therefore writes its standard output and error through a Writer, whether or
// not they are a terminal: a pipe or a CI log often ends in one.
package terminal

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io"
	"sync"
	"unicode"
	"unicode/utf8"
)

// ControlTag marks the program's own control characters: a Writer passes a control character
// that is directly followed by the tag, in the same Write, and drops the tag. It is random and
// never printed, so input cannot forge it. It consists of capital letters and digits.
var ControlTag = rand.Text()

// Writer escapes control characters (C0 and C1, DEL), bidirectional overrides and line
// separators as \u001b, and bytes that are not UTF-8 as \x9b. Tab, LF and CR LF pass. The first
// form is that of JSON, so JSON keeps its meaning. Writer is safe for concurrent use.
//
// A CR or an incomplete character at the end of a Write is held back until the next one shows
// what follows. Output that ends with a newline needs no flush.
type Writer struct {
	mu      sync.Mutex
	w       io.Writer
	pending []byte
}

// NewWriter returns a Writer that writes to w.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w} }

// Unwrap returns the writer below w if w is a Writer, and otherwise w. It is for binary output,
// and for asking whether w is a terminal.
func Unwrap(w io.Writer) io.Writer {
	if escaping, ok := w.(*Writer); ok {
		return escaping.w
	}
	return w
}

// Write implements io.Writer, with one write to the writer below.
func (w *Writer) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()

	rest := append(w.pending, p...)
	tag := []byte(ControlTag)
	out := make([]byte, 0, len(rest))
	for utf8.FullRune(rest) && string(rest) != "\r" {
		r, n := utf8.DecodeRune(rest)
		char, next := rest[:n], rest[n:]
		switch {
		case r == utf8.RuneError && n == 1:
			out = fmt.Appendf(out, `\x%02x`, char[0])
		case !isControl(r), r == '\r' && next[0] == '\n':
			out = append(out, char...)
		case bytes.HasPrefix(next, tag):
			out = append(out, char...)
			next = next[len(tag):]
		default:
			out = fmt.Appendf(out, `\u%04x`, r)
		}

		rest = next
	}

	w.pending = bytes.Clone(rest)
	if _, err := w.w.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}

func isControl(r rune) bool {
	if r < utf8.RuneSelf {
		return unicode.IsControl(r) && r != '\n' && r != '\t'
	}
	return unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp)
}
