package usage

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

func TestWithOptions(t *testing.T) {
	t.Parallel()

	cause := Errorf("add %s a=1 %s b=2, or %s", option.Set, option.Set, i18n.Sprintf("use %s wire", option.Driver))
	const want = "add --set a=1 --set b=2, or use --driver wire (--set stands for Options.Set, --driver stands for Options.Driver)"

	var received i18n.Message
	sent, err := json.Marshal(i18n.MessageOf(cause))
	if err := errors.Join(err, json.Unmarshal(sent, &received)); err != nil {
		t.Fatal(err)
	}

	for name, err := range map[string]error{
		"direct":               cause,
		"wrapped":              fmt.Errorf("%w", cause),
		"twice":                WithOptions(cause),
		"from another process": Wrap(received.Err()),
	} {
		if err := WithOptions(err); err.Error() != want || !errors.Is(err, Err) {
			t.Errorf("%s: got %q, want the usage error %q", name, err, want)
		}
	}
}

func TestTextIsNoOption(t *testing.T) {
	t.Parallel()

	for _, err := range []error{nil, Errorf("%s failed", "kubectl --context a")} {
		if got, ok := errors.AsType[*OptionError](WithOptions(err)); ok {
			t.Errorf("%v has the options %v", err, got.Options)
		}
	}
}
