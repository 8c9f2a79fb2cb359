// Package present formats the values of package results that more than one kind of report shows: verdicts,
// latencies, metrics, faults and commands.
package present

import (
	"cmp"
	"strconv"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// ShortHash returns the first characters of a checksum.
func ShortHash(sum string) string { return sum[:min(len(sum), 12)] }

// FaultName returns a name such as "kill master of broker-a".
func FaultName(l locale.Language, f *results.Fault) string {
	return l.Sprintf("%s %s", l.Term(f.Action), l.Term(f.Target))
}

// OptionalMicros formats a percentile that may be missing.
func OptionalMicros(us *int64) doc.Cell {
	if us == nil {
		return doc.NoValue
	}
	return doc.Micros(*us)
}

// Latency returns a percentile by its name, or "mean" or "max".
func Latency(l locale.Language, of *results.Latency, name string) doc.Cell {
	if of.AmongFailures(name) {
		return doc.Plain(l.Sprintf("n/a (errors)"))
	}
	return OptionalMicros(LatencyValue(of, name))
}

// LatencyValue returns a percentile, "mean" or "max" in µs, nil if the latency has none.
func LatencyValue(of *results.Latency, name string) *int64 {
	switch {
	case of.Count == 0 || of.AmongFailures(name):
		return nil
	case name == "max":
		return &of.Max
	case name == "mean":
		mean := int64(of.Mean)
		return &mean
	}
	return of.At(name)
}

// Cores returns a formatter for CPU usage.
func Cores(l locale.Language) func(float64) string {
	return func(v float64) string { return l.Sprintf("%s cores", strconv.FormatFloat(v, 'f', 2, 64)) }
}

func Verdict(l locale.Language, run *results.Run) (mark, word, sentence string) {
	switch {
	case run.Verdict.Status == results.Valid:
		return "✓", l.Sprintf("Valid"), l.Sprintf("The measurement is valid.")
	case run.Verdict.Status == results.Invalid:
		return "✗", l.Sprintf("Invalid"), l.Sprintf("The measurement itself failed: do not rely on these results.")
	case len(run.Merged) > 0: // the shards that are present may all have finished
		return "…", l.Sprintf("Incomplete"), l.Sprintf("Parts of the load are missing: these results cover the rest.")
	}
	return "…", l.Sprintf("Incomplete"), l.Sprintf("The run did not finish: these results cover what was measured until it stopped.")
}

// Operation returns an operation of a phase for all groups together. If only one group
// was recorded, it returns that.
func Operation(p results.Phase, name string) *results.Operation {
	var only *results.Operation
	for i := range p.Operations {
		o := &p.Operations[i]
		switch {
		case o.Name != name:
		case o.Group == "":
			return o
		case only != nil:
			return nil
		default:
			only = o
		}
	}
	return only
}

// OfferedRate returns the scheduled operations per second of the phase.
func OfferedRate(p results.Phase, o *results.Operation) float64 {
	return results.PerSecond(o.Planned, p.Length())
}

// BusiestPhase returns the phase with the highest planned send rate. It returns a warm-up
// only if there is no other phase.
func BusiestPhase(run *results.Run) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		o := Operation(p, results.OpSend)
		if o == nil || o.Planned == 0 {
			continue
		}
		better := OfferedRate(p, o) > 0 && (op == nil || OfferedRate(p, o) > OfferedRate(best, op))
		if op == nil || best.Warmup && !p.Warmup || better && best.Warmup == p.Warmup {
			best, op = p, o
		}
	}
	return best, op
}

// OrZero returns a count, or 0 if it was not checked.
func OrZero(n *int64) int64 {
	if n == nil {
		return 0
	}
	return *n
}

func OrUnknown(l locale.Language, s string) string {
	if s == "" {
		return l.Sprintf("not known")
	}
	return locale.Clean(s)
}

// ProfileArg returns the value of --profile that repeats a run.
func ProfileArg(p results.Profile) string { return cmp.Or(p.File, p.Name) }

// Command joins arguments to a command line that can be pasted into a shell.
func Command(args []string) string {
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = shellQuote(locale.Clean(arg))
	}
	return strings.Join(words, " ")
}

// shellQuote makes s one word of a shell.
func shellQuote(s string) string {
	const safe = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_@%+=:,./-"
	if s != "" && strings.Trim(s, safe) == "" {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

// Memory formats the memory of a machine, which is 0 where it cannot be measured.
func Memory(l locale.Language, bytes int64) string {
	if bytes == 0 {
		return l.Sprintf("not measured")
	}
	return locale.Bytes(bytes)
}
