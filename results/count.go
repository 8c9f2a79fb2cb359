package results

import (
	"encoding/json"
	"strconv"
)

// Count is the number of anomalies that a check has found. It has a number only if that number is a result: the check has
// found something, or has looked everywhere. The zero value is "not checked", so code that skips a check cannot report a 0.
//
// In JSON, a Count without a number is null.
type Count struct {
	n     int64
	state countState
}

type countState uint8

const (
	notChecked countState = iota
	undecided             // the check has found nothing, but could not decide some messages; only Run.Count returns it
	known
)

// Counted returns the result of a check that has looked everywhere.
func Counted(n int64) Count { return Count{n: n, state: known} }

// CountedIf returns the result of a check that may be incomplete. An incomplete check can prove an anomaly, but cannot prove
// that there is none.
func CountedIf(n int64, isComplete bool) Count {
	if n == 0 && !isComplete {
		return Count{}
	}
	return Counted(n)
}

// Get returns the number, if there is one.
func (c Count) Get() (n int64, ok bool) { return c.n, c.IsKnown() }

// IsKnown reports whether c has a number.
func (c Count) IsKnown() bool { return c.state == known }

// IsPositive reports whether the check has found an anomaly. The opposite does not prove that there is none.
func (c Count) IsPositive() bool { return c.n > 0 }

// WasAttempted reports whether the run has made the check, even if it has not come to a result. Without a number, reports
// then say "not known", and otherwise "not checked".
func (c Count) WasAttempted() bool { return c.state != notChecked }

// Plus returns the count of two parts that both need the check. It is 0 only if both are.
func (c Count) Plus(other Count) Count { return CountedIf(c.n+other.n, c.IsKnown() && other.IsKnown()) }

// plusApplicable is Plus for parts to which the check need not apply. It leaves out a part without a number.
func (c Count) plusApplicable(other Count) Count {
	return CountedIf(c.n+other.n, c.IsKnown() || other.IsKnown())
}

// Equal is ==, for packages that compare by reflection.
func (c Count) Equal(other Count) bool { return c == other }

// String returns the number, or says in English why there is none.
func (c Count) String() string {
	switch {
	case c.IsKnown():
		return strconv.FormatInt(c.n, 10)
	case c.WasAttempted():
		return "not known"
	}
	return "not checked"
}

// MarshalJSON writes the number, or null.
func (c Count) MarshalJSON() ([]byte, error) {
	if !c.IsKnown() {
		return []byte("null"), nil
	}
	return strconv.AppendInt(nil, c.n, 10), nil
}

// UnmarshalJSON reads a number, or null for "not checked".
func (c *Count) UnmarshalJSON(data []byte) error {
	var n *int64
	if err := json.Unmarshal(data, &n); err != nil {
		return err
	}

	*c = Count{}
	if n != nil {
		*c = Counted(*n)
	}
	return nil
}

// GobEncode lets a coordinator in another process send its Run.
func (c Count) GobEncode() ([]byte, error) { return c.MarshalJSON() }

// GobDecode reads what GobEncode has written.
func (c *Count) GobDecode(data []byte) error { return c.UnmarshalJSON(data) }
