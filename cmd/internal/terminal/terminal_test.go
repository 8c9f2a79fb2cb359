package terminal

import (
	"slices"
	"strings"
	"testing"
)

// TestWriterEscapes also splits each text into writes of every size.
func TestWriterEscapes(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]string{
		"a\tb 消息 µs \ufffd\r\n":    "a\tb 消息 µs \ufffd\r\n",
		"\x1b]0;title\a\x1b[31m\n": `\u001b]0;title\u0007\u001b[31m` + "\n",
		"ok\rfailed\b\x7f\x00\n":   `ok\u000dfailed\u0008\u007f\u0000` + "\n",
		"\u009b2J\u202e\u2028\n":   `\u009b2J\u202e\u2028` + "\n",
		"\x9b2J\xe6\xb6\x1b\xc2\n": `\x9b2J\xe6\xb6\u001b\xc2` + "\n",
	} {
		for size := 1; size <= len(text); size++ {
			var got strings.Builder
			w := NewWriter(&got)
			for part := range slices.Chunk([]byte(text), size) {
				if n, err := w.Write(part); n != len(part) || err != nil {
					t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
				}
			}

			if got.String() != want {
				t.Errorf("%q in writes of %d bytes: got %q, want %q", text, size, got.String(), want)
			}
		}
	}
}

func TestWriterPassesTaggedControls(t *testing.T) {
	t.Parallel()
	var got strings.Builder
	if _, err := NewWriter(&got).Write([]byte("\r" + ControlTag + "\x1b" + ControlTag + "[1mname\x1b[8m")); err != nil {
		t.Fatal(err)
	}
	if want := "\r\x1b[1mname" + `\u001b[8m`; got.String() != want {
		t.Errorf("got %q, want %q", got.String(), want)
	}
}
