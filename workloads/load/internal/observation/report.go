// Package observation defines what generators report to the accounting of a run. Nothing flows the other way.
package observation

import (
	"bytes"
	"encoding/json"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/arrival"
	"rmqbench/workloads/ledger"
	"rmqbench/workloads/load/internal/outage"
	"rmqbench/workloads/load/internal/recorder"
	"rmqbench/workloads/load/sysmon"
)

// Request asks a generator for a Report.
type Request struct {
	At           time.Duration // the time of the run; valid with Tallies
	Tallies      bool
	EndsInterval bool // the generator samples its resource usage; it implies Tallies
}

// Report is what a generator has observed since its previous one.
type Report struct {
	Journal *ledger.Entries       `json:"-"` // nil after the first report with Final
	Errors  []recorder.ErrorCount `json:",omitempty"`
	Marks   []outage.Mark         `json:",omitempty"` // of its sends and stalls
	// LastDisconnect is when a connection was last missing or broken, in Unix nanoseconds.
	LastDisconnect int64 `json:",omitempty"`
	// Declined is set once a guarded group has received a message of somebody else.
	Declined *Declined `json:",omitempty"`

	// These are set if the request asks for tallies, and with Final.
	Tallies   []byte  `json:"-"`          // see recorder.Recorder.Export
	Due       []int64 `json:",omitempty"` // messages that came due, by phase and then by producer group
	Scheduled []int64 `json:",omitempty"` // messages that were planned before Request.At, by producer group

	// These describe the interval that the request ends.
	Usage *results.NodePoint `json:",omitempty"` // nil if it was not measured
	Steal float64            `json:",omitempty"`

	Final *Final `json:",omitempty"` // set once the generator's clients are closed
}

// Declined is a foreign message that a member has left to others.
type Declined struct {
	Group int // index in the plan
	Topic string
	Old   bool // it may have been stored before the run
}

// Final has a generator's totals.
type Final struct {
	Usage        results.Generator
	CPUs         int             // that it may use
	Lateness     results.Latency // after the warm-up
	Interference sysmon.Interference
	ClockStep    time.Duration // the largest step of its wall clock; 0 if there was none
	Windows      []arrival.SendWindow
}

// header is the first line of an encoded report. The tallies and the journal follow it.
type header struct {
	*Report
	TalliesSize uint `json:",omitempty"`
}

// Encode returns r for Decode. r must not be used afterwards.
func Encode(r *Report) ([]byte, error) {
	b, err := json.Marshal(header{r, uint(len(r.Tallies))})
	if b = append(append(b, '\n'), r.Tallies...); err != nil || r.Journal == nil {
		return b, err
	}
	return r.Journal.AppendBinary(b)
}

// Decode reads a report, which refers to the memory of b. It returns an error if b is malformed.
func Decode(b []byte) (*Report, error) {
	line, rest, _ := bytes.Cut(b, []byte{'\n'})
	h := header{Report: new(Report)}
	if err := json.Unmarshal(line, &h); err != nil {
		return nil, err
	}
	if h.TalliesSize > uint(len(rest)) {
		return nil, i18n.Errorf("the measurements are malformed")
	}
	if h.Tallies, rest = rest[:h.TalliesSize], rest[h.TalliesSize:]; len(rest) == 0 {
		return h.Report, nil
	}
	h.Journal = new(ledger.Entries)
	return h.Report, h.Journal.UnmarshalBinary(rest)
}
