package language

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
	"rmqbench/workloads/library"
)

var update = flag.Bool("update", false, "regenerate the files in testdata")

const transcript = "testdata/errors.txt"

// TestErrorMessages replays the transcript: a workload, its --set flags, and the exact error text.
//
//	=== name
//	the file
//	--- --set flags, one per line
//	--- said
func TestErrorMessages(t *testing.T) {
	t.Parallel()

	raw, err := os.ReadFile(transcript)
	if err != nil {
		t.Fatal(err)
	}

	var now strings.Builder
	for _, c := range strings.Split(string(raw), "\n=== ")[1:] {
		head, want, _ := strings.Cut(c, "\n--- said\n")
		name, text, _ := strings.Cut(head, "\n")
		text, sets, _ := strings.Cut(text, "\n--- --set\n")
		var set []string
		if sets != "" {
			set = strings.Split(sets, "\n")
		}

		p, err := Parse("sale.yaml", []byte(text), settingtest.Flags(set...))
		got := errorText(t, name, p, err)
		if sets != "" {
			head = name + "\n" + text + "\n--- --set\n" + sets
		}

		fmt.Fprintf(&now, "\n=== %s\n--- said\n%s\n", head, got)
		if diff := cmp.Diff(strings.TrimSpace(want), got); diff != "" && !*update {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}

	if *update {
		if err := os.WriteFile(transcript, []byte(strings.TrimLeft(preface, "\n")+now.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

const preface = `
Invalid workloads and their error messages. TestErrorMessages replays this
file; "go test ./workloads/language -run TestErrorMessages -update" regenerates it.
`

// errorText checks the form of an error and returns its text.
func errorText(t *testing.T, name string, p *workloads.Plan, err error) string {
	t.Helper()

	var all *Errors
	if !errors.As(err, &all) || p != nil {
		t.Errorf("%s: no errors found, plan %v, error %v", name, p, err)
		return ""
	}

	for _, e := range all.List {
		if e.Message == "" || (e.Line > 0 && e.Excerpt != "" && !strings.Contains(e.Error(), "^")) {
			t.Errorf("%s: %+v", name, e)
		}
	}

	var lines []string
	for _, line := range strings.Split(all.Error(), "\n") {
		lines = append(lines, strings.TrimRight(line, " "))
	}

	return strings.Join(lines, "\n")
}

// TestFiveErrors checks that five different errors yield five messages, in order, with either line ending.
func TestFiveErrors(t *testing.T) {
	t.Parallel()

	const text = `producers: # of orders
  shop: {sise: 1KiB}
phases:
  rush:
    duration: 30
    arrivals: {rate: -5/s}
  drain: {arrivals: 5/s}
thresholds:
  - ruhs.send.p99 <= 50ms
`

	for _, end := range []string{"\n", "\r\n"} {
		_, err := Parse("sale.yaml", []byte(strings.ReplaceAll(text, "\n", end)), nil)
		checkFive(t, err)
	}
}

func checkFive(t *testing.T, err error) {
	t.Helper()

	var all *Errors
	if !errors.As(err, &all) {
		t.Fatal(err)
	}

	var got []string
	for _, e := range all.List {
		got = append(got, fmt.Sprintf("%d:%d %s", e.Line, e.Column, e.Path))
	}

	want := []string{
		"2:10 producers.shop.sise", "5:15 phases.rush.duration", "6:22 phases.rush.arrivals.rate",
		"7:11 phases.drain.arrivals", "9:5 thresholds.0",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("errors (-want +got):\n%s", diff)
	}
	if !strings.HasSuffix(err.Error(), "\n5 errors in sale.yaml; nothing was started.") {
		t.Errorf("the end of %s", err)
	}
}

// TestThresholdErrorColumn checks that an error is shown at its position (|), not at an earlier occurrence of
// the same text.
func TestThresholdErrorColumn(t *testing.T) {
	t.Parallel()

	for _, line := range []string{
		"send.p50 <= |50", "send.rate >= 5/s per |5", "send.p99 <= 10ms per |10ms", "rush.|s.send.p99 <= 5s", "lost == |0.5",
		"rush.|us.receive.p99 <= 5s",
	} {
		before, after, _ := strings.Cut(line, "|")
		_, err := Parse("x.yaml", []byte("consumers: {s: }\n"+tiny+"thresholds:\n  - "+before+after+"\n"), nil)
		var one *Error
		if !errors.As(err, &one) || one.Column != len("  - "+before)+1 {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// TestBeyondBounds checks that a workload beyond the limits is rejected, not truncated.
func TestBeyondBounds(t *testing.T) {
	t.Parallel()

	const every = "consumers: {c: }\nphases: {rush: {duration: 1000s, arrivals: 5/s, events: [{every: %s, pause: {group: " +
		"c, for: 1ms}}]}}\n"
	if p := parse(t, fmt.Sprintf(every, "1001ms")); len(p.Phases[0].Events) != 1000 {
		t.Errorf("%d events", len(p.Phases[0].Events))
	}

	long := "scale: 1e6\nphases:\n"
	for i := range 12 {
		long += fmt.Sprintf("  p%d: {duration: 1h, arrivals: 1/h}\n", i)
	}

	for text, says := range map[string]string{
		fmt.Sprintf(every, "1s"): "the event would happen more than 1,000 times in the phase",
		long:                     "at most 192h0m0s is possible",
	} {
		if _, err := Parse("x.yaml", []byte(text), nil); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%v, want %s", err, says)
		}
	}
}

// hostile returns files that are designed to crash or stall the parser.
func hostile() map[string]string {
	bomb := "a: &a [x, x, x, x, x, x, x, x, x]\n"
	for c := 'b'; c <= 'j'; c++ {
		bomb += fmt.Sprintf("%c: &%c [*%c, *%c, *%c, *%c, *%c, *%c, *%c, *%c, *%c]\n", c, c, c-1, c-1, c-1, c-1, c-1, c-1,
			c-1, c-1, c-1)
	}

	deep := ""
	for i := range 300 {
		deep += strings.Repeat(" ", i) + "a:\n"
	}

	return map[string]string{
		"empty":                "",
		"white space":          " \n\t\n",
		"comment only":         "# nothing\n",
		"null":                 "~\n",
		"binary":               "\x7fELF\x00\x01\x02",
		"not UTF-8":            "phases:\n  r\xe9sum\xe9: {}\n",
		"UTF-16":               "\xff\xfep\x00h\x00",
		"byte order mark":      "\ufeff" + tiny,
		"too long":             "# " + strings.Repeat("x", strictyaml.MaxFileSize) + "\n" + tiny,
		"alias bomb":           bomb + tiny,
		"deep flow":            "phases: " + strings.Repeat("[", strictyaml.MaxFileSize/2),
		"deep flow mappings":   "phases: " + strings.Repeat("{a: ", strictyaml.MaxFileSize/8),
		"deep dashes":          "phases:\n  " + strings.Repeat("- ", strictyaml.MaxFileSize/4),
		"deep colons":          strings.Repeat("a: ", strictyaml.MaxFileSize/4),
		"deep question marks":  strings.Repeat("? ", strictyaml.MaxFileSize/4),
		"deep indentation":     deep,
		"deep tags":            strings.Repeat("!!map ", strictyaml.MaxFileSize/8),
		"closing only":         strings.Repeat("]", strictyaml.MaxFileSize/2),
		"quotes only":          strings.Repeat("'", strictyaml.MaxFileSize/2+1),
		"colons only":          strings.Repeat(":\n", strictyaml.MaxFileSize/4),
		"huge number":          "seed: 1" + strings.Repeat("0", 5000) + "\n" + tiny,
		"huge exponent":        "scale: 1e999999999\n" + tiny,
		"huge duration":        "phases: {rush: {duration: 99999999999999999999h, arrivals: 1/s}}\n",
		"huge rate":            "phases: {rush: {duration: 1s, arrivals: 1e300/s}}\n",
		"not a number":         "scale: .nan\n" + tiny,
		"infinity":             "scale: .inf\n" + tiny,
		"too many messages":    "phases: {rush: {duration: 100h, arrivals: 1000000/s}}\n",
		"many keys":            manyKeys(3000) + tiny,
		"many phases":          "phases:\n" + manyPhases(5000),
		"many lines of tabs":   strings.Repeat("\tx\n", 5000),
		"many tight colons":    strings.Repeat("a:b\n", 5000),
		"terminal escapes":     "\x1b[2J\x1b]0;owned\x07: 1\n" + tiny,
		"second document":      tiny + "---\n" + tiny,
		"carriage returns":     strings.ReplaceAll("phases:\n  rush: {duration: 5, arrivals: 1/s}\n", "\n", "\r\n"),
		"duplicate of all":     tiny + tiny,
		"long line":            "description: " + strings.Repeat("宽", 3000) + "\nfoo: 1\n" + tiny,
		"key of the language":  "phases: {phases: {phases: {phases: 1}}}\n",
		"name of another file": "name: ../../etc/passwd\n" + tiny,
	}
}

func manyKeys(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "k%d: 1\n", i)
	}
	return b.String()
}

func manyPhases(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "  p%d: {}\n", i)
	}
	return b.String()
}

// FuzzLoad: no file and no --set makes the reader panic, hang, or return a plan
// that breaks its promises.
func FuzzLoad(f *testing.F) {
	for _, text := range hostile() {
		if len(text) < 4096 {
			f.Add(text, "seed=7")
		}
	}

	f.Add(full, "phases.calm.arrivals.shop.rate=5/s")
	f.Add(tiny, "phases.rush.arrivals.rate=5/s")
	f.Add("phases\n \x7f:", "phases.=0")
	f.Add(fuller, "scale=3")
	f.Add(fuller, "phases.calm.events.0.at=1s")
	f.Add("vars: {a: 5/s}\nphases: {rush: {duration: 5s, arrivals: ${a}, events: [{at: \"${b:-1s}\", fault: {kill: x}}]}}\n",
		"a=${b:-6/s}")
	f.Add("extends: smoke\nvars: {a: 5s}\nphases: {rush: {duration: ${a}}, ramp: , late: {duration: 1m, arrivals: {sine: "+
		"{low: 1/s, high: 9/s}}}}\n", "a=7s")
	f.Add(tiny, "producers={p: {size: {mean: 1KiB}}}")

	for _, e := range Library() {
		text, err := library.Files.ReadFile(e.Name)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(string(text), "scale=2")
		f.Add(string(text), "intensity=2")
	}

	if raw, err := os.ReadFile(transcript); err == nil {
		for _, c := range strings.Split(string(raw), "\n=== ")[1:] {
			_, text, _ := strings.Cut(c, "\n")
			text, _, _ = strings.Cut(text, "\n--- ")
			f.Add(text, "seed=1")
		}
	}

	f.Fuzz(func(t *testing.T, text, set string) {
		for _, sets := range [][]string{nil, {set}} {
			p, err := Parse("x.yaml", []byte(text), settingtest.Flags(sets...))
			if (p == nil) == (err == nil) {
				t.Fatalf("plan %v and error %v", p, err)
			}
			if err != nil {
				checkErrors(t, err)
				continue
			}

			checkPlan(t, p)
			again, err := Parse("x.yaml", []byte(p.Text), nil)
			if err != nil {
				t.Fatalf("the text that is run does not load: %v\n%s", err, p.Text)
			}

			again.Set = p.Set
			again.Variables = p.Variables
			again.Notes = p.Notes
			again.SearchFrom = p.SearchFrom
			if diff := cmp.Diff(p, again); diff != "" {
				t.Fatalf("the text that is run gives another plan:\n%s", diff)
			}
		}
	})
}

func checkErrors(t *testing.T, err error) {
	t.Helper()

	var all *Errors
	if !errors.As(err, &all) || len(all.List) == 0 {
		t.Fatalf("not a list of errors: %v", err)
	}

	text := all.Error()
	if i := strings.IndexFunc(text, func(r rune) bool { return (r < ' ' && r != '\n') || r == 0x7f }); i >= 0 {
		t.Fatalf("a control character is written to the terminal: %q", text)
	}
}

// checkPlan checks the invariants that users of a Plan rely on.
func checkPlan(t *testing.T, p *workloads.Plan) {
	t.Helper()

	total := 0.
	for i, ph := range p.Phases {
		if ph.Duration <= 0 || (ph.Drain && (i != len(p.Phases)-1 || len(ph.Arrivals) > 0)) {
			t.Fatalf("phase %+v", ph)
		}

		for k, e := range ph.Events {
			if e.At < 0 || e.At > ph.Duration || (k > 0 && !ph.Sequential && e.At < ph.Events[k-1].At) {
				t.Fatalf("events %+v", ph.Events)
			}
		}

		for _, a := range ph.Arrivals {
			n := a.Planned(ph.Duration)
			if a.Process == workloads.Closed {
				n = float64(a.Concurrency)
			}
			if !(n >= 0) || (len(a.Rate) == 0) != (a.Process == workloads.Closed || a.Process == workloads.Trace) ||
				!slices.ContainsFunc(p.Producers, func(q workloads.Producer) bool { return q.Name == a.Producer }) {
				t.Fatalf("arrivals %+v", a)
			}

			total += n
		}
	}

	if total < 1 || total > workloads.MaxMessages {
		t.Fatalf("%g messages", total)
	}

	for _, q := range p.Producers {
		if q.Count < 1 || q.MaxInFlight < 1 || q.Batch < 1 || q.Timeout <= 0 ||
			(q.Size.A < workloads.MinSize && q.Size.Kind != workloads.DistUniform && q.Size.Kind != workloads.DistEmpirical) ||
			!slices.ContainsFunc(p.Topics, func(t workloads.Topic) bool { return t.Name == q.Topic }) {
			t.Fatalf("producer group %+v", q)
		}
	}

	for _, c := range p.Consumers {
		if c.Members < 0 || c.Threads < 1 || (c.Tags == "") == (c.SQL == "") || c.Mode == "" ||
			!slices.ContainsFunc(p.Topics, func(t workloads.Topic) bool { return t.Name == c.Topic }) {
			t.Fatalf("consumer group %+v", c)
		}
	}

	if p.Limits.Interval <= 0 || p.Name == "" || p.Summary().IsZero() || !utf8.ValidString(p.Curve(70, 6).Text) {
		t.Fatalf("plan %+v", p)
	}
}
