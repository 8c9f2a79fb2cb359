package recorder

import (
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/workloads/driver"
)

const (
	// ErrorGap is the longest pause within a series of errors: the official client retries after 3 s.
	ErrorGap = 4 * time.Second
	// maxRejectionKinds bounds the keys with a response code for each Op, because a broker chooses codes and remarks.
	// All further keys are counted as otherKind, without a code.
	maxRejectionKinds = 64
	otherKind         = "other"
)

// ErrorKey identifies the errors that are counted together.
type ErrorKey struct {
	Op      driver.Op
	Code    int32          // the broker's response code; 0 if there was no response
	Kind    string         // of a rejected send; see driver.Explainer.RejectionKind
	Outcome driver.Outcome // of a send without a response
	Closing bool           // the clients were shutting down, which itself causes errors
}

// ErrorCount has the errors with one key. A series is a sequence of errors without a pause longer than ErrorGap.
type ErrorCount struct {
	ErrorKey
	Count    int64 // failed requests
	Rejected int64 // messages in the sends that a broker has rejected

	First, Since, Last time.Time // Since is the start of the latest series
	// FirstText and Text are the texts of the errors at First and at Since. LastText is the text of the first error in
	// the same second as Last.
	FirstText, Text, LastText string
}

// merge adds other to c. Each text that c keeps is passed through own, which may copy the text.
func (c *ErrorCount) merge(other *ErrorCount, own func(string) string) {
	if c.Count == 0 {
		c.FirstText = own(other.FirstText)
	}
	if c.Count == 0 || other.First.Before(c.First) {
		c.First = other.First
	}

	if other.Since.Sub(c.Last) > ErrorGap { // a new series begins
		c.Since = other.Since
		c.Text = own(other.Text)
	} else if other.Since.Before(c.Since) && c.Since.Sub(other.Last) <= ErrorGap { // one series
		c.Since = other.Since
	}

	if c.Text == "" { // not every error has a text
		c.Text = own(other.Text)
	}
	if other.Last.Unix() > c.Last.Unix() { // only once a second, because own may allocate
		c.LastText = own(other.LastText)
	}
	if other.Last.After(c.Last) {
		c.Last = other.Last
	}

	c.Count += other.Count
	c.Rejected += other.Rejected
}

// Errors counts all failed requests of a run's clients. The verdict, the table of rejections, the timeline, the live
// output and the reports of generators are all derived from these counts. The zero value is ready, and safe for
// concurrent use. Counting allocates only to store a text, which happens once a second for each key.
type Errors struct {
	mu     sync.Mutex
	counts []ErrorCount      // in the order of their first occurrence, and never removed
	index  map[ErrorKey]int  // into counts
	coded  map[driver.Op]int // the number of keys with a response code
}

// Add counts one failed request, and returns the total for the request's key. rejected is the number of messages that a
// broker rejected in the request. text and key.Kind may alias a driver's buffer.
func (e *Errors) Add(key ErrorKey, text string, rejected int64, at time.Time) ErrorCount {
	return e.Merge(ErrorCount{
		ErrorKey:  key,
		Count:     1,
		Rejected:  rejected,
		First:     at,
		Since:     at,
		Last:      at,
		FirstText: text,
		Text:      text,
		LastText:  text,
	})
}

// Merge is like Add for several errors, such as the errors that a generator reports.
func (e *Errors) Merge(c ErrorCount) ErrorCount {
	e.mu.Lock()
	defer e.mu.Unlock()

	i, known := e.index[c.ErrorKey]
	if !known && c.Code != 0 && e.coded[c.Op] == maxRejectionKinds {
		c.Code = 0
		c.Kind = otherKind
		i, known = e.index[c.ErrorKey]
	}

	if !known {
		if e.index == nil {
			e.index = map[ErrorKey]int{}
			e.coded = map[driver.Op]int{}
		}
		if c.Code != 0 {
			e.coded[c.Op]++
		}

		i = len(e.counts)
		c.Kind = strings.Clone(c.Kind)
		e.index[c.ErrorKey] = i
		e.counts = append(e.counts, ErrorCount{ErrorKey: c.ErrorKey})
	}

	e.counts[i].merge(&c, func(text string) string { return strings.Clone(cleanRemark(text)) })
	return e.counts[i]
}

// Totals returns the counts since the start of the run.
func (e *Errors) Totals() []ErrorCount {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clone(e.counts)
}

// ErrorCursor is what one reader has seen of an Errors. The zero value is at the start of the run.
type ErrorCursor struct{ seen []ErrorCount }

// Next returns the keys that have had errors since the last call, with the increase in Count and Rejected.
func (c *ErrorCursor) Next(e *Errors) (added []ErrorCount) {
	totals := e.Totals()
	for i, n := range totals {
		if i < len(c.seen) {
			n.Count -= c.seen[i].Count
			n.Rejected -= c.seen[i].Rejected
		}
		if n.Count > 0 {
			added = append(added, n)
		}
	}

	c.seen = totals
	return added
}

// GroupErrors merges the counts for which by returns the same key, and omits the counts for which by returns false.
func GroupErrors(counts []ErrorCount, by func(ErrorCount) (ErrorKey, bool)) []ErrorCount {
	var groups Errors
	for _, c := range counts {
		if key, keep := by(c); keep {
			c.ErrorKey = key
			groups.Merge(c)
		}
	}
	return groups.counts
}

// ByRequest groups errors for the verdict. A failed send is kept only if its text says why a connection failed, because
// the result shows other failed sends elsewhere.
func ByRequest(c ErrorCount) (_ ErrorKey, judged bool) {
	disconnected := (c.Outcome == driver.Broken || c.Outcome == driver.Unsent) && c.Text != ""
	return ErrorKey{Op: c.Op, Code: c.Code}, !c.Closing && (c.Op != driver.OpSend || disconnected)
}
