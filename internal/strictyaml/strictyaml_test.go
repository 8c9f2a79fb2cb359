package strictyaml

import (
	"strings"
	"testing"
)

// The error messages are tested with the workload language, in workloads/language/testdata/errors.txt.

func TestScripts(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]string{
		"run: ssh host\n  kill ${PID:-1}\n": "ssh host kill ${PID:-1}",
		"run: |\n  a\n  \tb\n":              "a\n\tb\n",
	} {
		r := &Reader{Scripts: true}
		if root := r.ParseFile("f", []byte(text)); root == nil || root.Get("run").Text != want {
			t.Errorf("%q: got %v and %v, want %q", text, root, r.Errors(), want)
		}
		r = new(Reader)
		if r.ParseFile("f", []byte(text)) != nil || r.ErrorCount() != 1 {
			t.Errorf("%q without Scripts: %d errors, want 1", text, r.ErrorCount())
		}
	}
}

func TestUTF16IsNamed(t *testing.T) {
	t.Parallel()

	for _, text := range []string{"\xff\xfea\x00:\x00", "\xfe\xff\x00a\x00:"} {
		r := new(Reader)
		if r.ParseLenient("f", []byte(text)) != nil || r.ErrorCount() != 1 || !strings.Contains(r.Errors().Error(), "is in UTF-16") {
			t.Errorf("%q: got %v", text, r.Errors())
		}
	}
}

func TestNearest(t *testing.T) {
	t.Parallel()

	synonyms := Synonyms{"rate": {"tps"}}
	for got, want := range map[string]string{
		"naem": "name", "Max_In_Flight": "maxInFlight", "tps": "rate", "durtion": "duration", "dur": "duration", "colour": "",
	} {
		if near := synonyms.Nearest(got, []string{"duration", "maxInFlight", "name", "rate"}); near != want {
			t.Errorf("%s: got %q, want %q", got, near, want)
		}
	}
}
