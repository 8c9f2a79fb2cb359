package protocol

import (
	"slices"
	"testing"
	"unicode/utf16"
)

func TestJavaStringFunctions(t *testing.T) {
	t.Parallel()

	if got := Trim("\x00\t \u3000a\u00a0\x1f"); got != "\u3000a\u00a0" {
		t.Errorf("Trim: %q", got)
	}

	for s, want := range map[string]bool{
		"": true, " \t\x1c\u3000\u2028": true, "\u00a0": false, "\u0085": false, "\u2007": false, "\x00": false, " a": false,
	} {
		if IsBlank(s) != want {
			t.Errorf("IsBlank(%q) is not %v", s, want)
		}
	}

	if !EqualsIgnoreCase("İzmır", "izmir") || EqualsIgnoreCase("a", "ab") || EqualsIgnoreCase("ß", "ss") {
		t.Error("EqualsIgnoreCase differs from Java")
	}

	all := []string{"", "a", "ab", "é", "\ud7ff", "\ue000", "\uff21", "😀", "😁"}
	for _, a := range all {
		for _, b := range all {
			if got, want := CompareUTF16(a, b), slices.Compare(utf16.Encode([]rune(a)), utf16.Encode([]rune(b))); got != want {
				t.Errorf("CompareUTF16(%q, %q) = %d, want %d", a, b, got, want)
			}
		}
	}
}
