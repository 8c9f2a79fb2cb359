package service

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

const (
	truthFile = "truth.json"
	loadPhase = "sale"
)

// size is the size of a consumer group. In advice, 0 means that the value stays as it is.
type size struct {
	Members int `json:"members,omitempty"`
	Threads int `json:"threads,omitempty"` // of each member
	Queues  int `json:"queues,omitempty"`
}

// with returns the size after following advice.
func (s size) with(advice size) size {
	return size{
		Members: cmp.Or(advice.Members, s.Members),
		Threads: cmp.Or(advice.Threads, s.Threads),
		Queues:  cmp.Or(advice.Queues, s.Queues),
	}
}

// condition says how a service has fared.
type condition string

const (
	// harmed means that the service fell behind, or had not processed an order soon after the run.
	harmed condition = "harmed"
	// delayed means that all orders were processed, but some waited long or the service was at its
	// limit. Any verdict may be right.
	delayed condition = "delayed"
	// disturbed means that a call failed or an instance was killed, and no order suffered from it.
	disturbed condition = "disturbed"
	healthy   condition = "healthy"
)

// The roles of the trials that follow a piece of advice.
const (
	advisedSize = "advised"
	halfSize    = "half"
)

// bounds are the lowest and the highest right value of a count. A run takes its last count between
// the end of its last phase and its exit, so they differ if the service was still busy then.
type bounds [2]int

func (b bounds) String() string {
	if b[0] == b[1] {
		return fmt.Sprint(b[0])
	}
	return fmt.Sprintf("%d..%d", b[0], b[1])
}

// series has a count for each second of the load phase.
type series []int

// rate returns the mean per second over the first part of the phase.
func (s series) rate(millis int64) float64 {
	seconds := float64(max(1, millis)) / 1000
	sum := 0.0
	for i, count := range s {
		sum += float64(count) * min(1, max(0, seconds-float64(i)))
	}
	return sum / seconds
}

func (s series) mean() float64 { return s.rate(int64(len(s)) * 1000) }

// truth is what has happened in a trial. An order is a message of the run that the service
// subscribes to. Of the run's results, only the times of its phases go into the truth.
type truth struct {
	Group string `json:"group"`
	Topic string `json:"topic"`
	Kind  string `json:"kind"` // in the words of run.json
	Size  size   `json:"size"`
	Role  string `json:"role,omitempty"`
	// IsExtra allows the run to leave values unknown. Those that it reports must still be right.
	IsExtra bool `json:"isExtra,omitempty"`

	Condition condition `json:"condition"`
	// IsSaturated means that the service fell behind because more arrived than Limit.
	IsSaturated       bool    `json:"isSaturated"`
	Limit             float64 `json:"limit"`                // calls per second, by the settings
	LongestWaitMillis int64   `json:"longestWaitMillis"`    // of an order, for its first call
	KillMillis        int64   `json:"killMillis,omitempty"` // since the start of the run

	Orders         int    `json:"orders"`
	Unprocessed    int    `json:"unprocessed"` // orders, including the dead letters
	FailedAttempts int    `json:"failedAttempts"`
	Retries        bounds `json:"retries"`
	Unfinished     bounds `json:"unfinished"`
	DeadLetters    bounds `json:"deadLetters"`
	OwnDeadLetters bounds `json:"ownDeadLetters"`

	Arrived   series `json:"arrived"`
	Handled   series `json:"handled"`   // calls that ended
	Processed series `json:"processed"` // messages whose first successful call ended
}

func (w *truth) String() string {
	return fmt.Sprintf("%s %s %v, in %.1f/s, processed %.1f/s, handled %.1f/s, limit %.1f/s, "+
		"wait %d ms, unprocessed %d of %d, failed %d, retries %v, dead %v, own %v, unfinished %v",
		w.Condition, w.Kind, w.Size, w.Arrived.mean(), w.Processed.mean(), w.Handled.mean(), w.Limit,
		w.LongestWaitMillis, w.Unprocessed, w.Orders, w.FailedAttempts, w.Retries,
		w.DeadLetters, w.OwnDeadLetters, w.Unfinished)
}

func readTruth(t *testing.T, dir string) *truth {
	text, err := os.ReadFile(filepath.Join(dir, truthFile))
	if err != nil {
		t.Fatal(err)
	}

	want := new(truth)
	if err := json.Unmarshal(text, want); err != nil {
		t.Fatal(err)
	}
	return want
}
