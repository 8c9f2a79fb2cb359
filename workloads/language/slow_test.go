//go:build e2e

package language

import (
	"strings"
	"testing"
)

// TestHostile: whatever the file, the errors are short and printable.
func TestHostile(t *testing.T) {
	t.Parallel()

	for name, text := range hostile() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			p, err := Parse("x.yaml", []byte(text), nil)
			got := errorText(t, name, p, err)
			if got == "" || len(got) > 64<<10 {
				t.Errorf("%d bytes of error text", len(got))
			}
			if i := strings.IndexFunc(got, func(r rune) bool { return (r < ' ' && r != '\n') || r == 0x7f }); i >= 0 {
				t.Errorf("a control character is written to the terminal: %q", got[max(0, i-20):i+20])
			}
		})
	}
}
