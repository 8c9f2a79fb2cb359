package i18n

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestErrorf(t *testing.T) {
	t.Parallel()

	inner := Errorf("opening %q: %w", "a", fs.ErrNotExist)
	innerMessage := Message{`opening %q: %w`, []Message{Plain(`"a"`), Plain("file does not exist")}, inner.Error()}
	two := Errorf("%w: %w", fs.ErrClosed, inner)
	for _, c := range []struct {
		err  error
		want Message
	}{
		{inner, innerMessage},
		{fmt.Errorf("%w", inner), innerMessage},
		{two, Message{"%w: %w", []Message{Plain(fs.ErrClosed.Error()), innerMessage}, two.Error()}},
		{errors.Join(io.EOF, inner), Message{"%s\n%s", []Message{Plain("EOF"), innerMessage}, "EOF\n" + inner.Error()}},
		{&fs.PathError{Op: "read", Path: "b", Err: inner},
			Message{"%s%s", []Message{Plain("read b: "), innerMessage}, "read b: " + inner.Error()}},
		{fmt.Errorf("%w, twice", inner), Plain(inner.Error() + ", twice")},
	} {
		if d := cmp.Diff(c.want, MessageOf(c.err)); d != "" {
			t.Errorf("%v (-want +got):\n%s", c.err, d)
		}
		if !errors.Is(c.err, fs.ErrNotExist) || !errors.Is(c.err, inner) {
			t.Errorf("%v does not wrap its cause", c.err)
		}
	}
}

func TestSprintfFormatsEachArgument(t *testing.T) {
	t.Parallel()
	got := Sprintf("%.1f%% %-3s|%s", 2.25, "a", Phrase("b"))
	if d := cmp.Diff(Message{"%.1f%% %-3s|%s", []Message{Plain("2.2"), Plain("a  "), Phrase("b")}, "2.2% a  |b"}, got); d != "" {
		t.Error(d)
	}
}

func TestAlign(t *testing.T) {
	t.Parallel()
	if got := Align("阶段\tx\nabc\ty\n"); got != "阶段  x\nabc   y\n" {
		t.Errorf("got %q", got)
	}
}
