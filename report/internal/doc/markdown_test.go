package doc

import "testing"

func TestEscapeMarkdown(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]string{
		"run a_b without `java.warmUp=false`": "run a\\_b without `java.warmUp=false`",
		"`<b>|` or `--repeat 10`":             "\\`&lt;b&gt;\\|\\` or `--repeat 10`",
		"a single ` and *":                    "a single \\` and \\*",
	} {
		if got := EscapeMarkdown(text); got != want {
			t.Errorf("%q became %q, want %q", text, got, want)
		}
	}
}
