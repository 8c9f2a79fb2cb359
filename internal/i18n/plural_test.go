package i18n

import (
	"errors"
	"io"
	"testing"
)

func TestOneIsSingular(t *testing.T) {
	t.Parallel()

	for want, got := range map[string]Message{
		"reading 1 message back":             Sprintf("reading %s {message|messages} back", Count(1)),
		"reading 1,001 messages back":        Sprintf("reading %s {message|messages} back", Count(1001)),
		"1 acknowledged message was missing": Sprintf("%d acknowledged {message was|messages were} missing", int64(1)),
		"1 of 5 faults was omitted":          Sprintf("%d of %d {fault|faults} {1:was|were} omitted", 1, 5),
		"1 stall on 1.0 cores":               Sprintf("%.0f {stall|stalls} on %.1f {core|cores}", 1.0, 1.0),
		"in 1 of 1 run":                      Sprintf("in %d of %d {run|runs}", 1, 1),
		"5% in 1 delivery of 2 queues":       Sprintf("%d%% in %d {delivery|deliveries} of %d {queue|queues}", 5, 1, 2),
		"generator 1 sends {a: b}|{}":        Sprintf("generator %d sends {a: b}|{}", 1),
		"0 of 1 pod is ready":                Sprintf("%d of %d {pod|pods} {1,2:is|are} ready", 0, 1),
		"the broker said: 1 {a|b}":           Sprintf("the broker said: %s", "1 {a|b}"),
	} {
		if got.Text != want {
			t.Errorf("got %q, want %q", got.Text, want)
		}
	}

	err := Errorf("%d {send|sends} without a response: %w", 1, io.EOF)
	if err.Error() != "1 send without a response: EOF" || !errors.Is(err, io.EOF) {
		t.Errorf("the error is %q", err)
	}
	if code := MessageOf(err).Code; code != "%d sends without a response: %w" {
		t.Errorf("the code, by which the message is translated, is %q", code)
	}
}
