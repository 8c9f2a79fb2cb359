package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// maxRemark is the number of bytes kept of a remark.
const maxRemark = 200

// overflow is the key for all kinds beyond maxRejectionKinds. No rejection has code 0.
var overflow = ErrorKey{Kind: otherKind}

func byRejection(c ErrorCount) (ErrorKey, bool) {
	return ErrorKey{Code: c.Code, Kind: c.Kind}, c.Rejected > 0
}

// RejectionsByLabel returns the rejected messages by a short name, such as "2 [TIMEOUT_CLEAN_QUEUE]" or "17", or nil
// if there are none.
func RejectionsByLabel(counts []ErrorCount) (out map[string]int64) {
	for _, c := range GroupErrors(counts, byRejection) {
		if out == nil {
			out = map[string]int64{}
		}
		label := otherKind
		if c.ErrorKey != overflow {
			label = strings.TrimSpace(fmt.Sprintf("%d %s", c.Code, c.Kind))
		}
		out[label] = c.Rejected
	}

	return out
}

// ListRejections returns every kind of rejection with its explanation, the most frequent first. Times count from start.
func ListRejections(counts []ErrorCount, p driver.Explainer, start time.Time) []results.Rejection {
	out := []results.Rejection{}
	for _, c := range GroupErrors(counts, byRejection) {
		name := CodeName(p, c.Code)
		e := explainRejection(p, c.ErrorKey)
		if c.ErrorKey == overflow {
			name = otherKind
		}

		out = append(out, results.Rejection{
			Code:        c.Code,
			Name:        name,
			Kind:        c.Kind,
			Remark:      c.FirstText,
			Count:       c.Rejected,
			FirstMillis: c.First.Sub(start).Milliseconds(),
			LastMillis:  c.Last.Sub(start).Milliseconds(),
			Meaning:     e.Meaning,
			Setting:     e.Setting,
			Help:        e.Help,
			Explanation: e.ID,
		})
	}

	slices.SortFunc(out, func(a, b results.Rejection) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.FirstMillis, b.FirstMillis),
			cmp.Compare(a.Code, b.Code), cmp.Compare(a.Kind, b.Kind))
	})
	return out
}

// explainRejection describes a kind of rejection, including kinds that the protocol does not know.
func explainRejection(p driver.Explainer, key ErrorKey) driver.Explanation {
	if key == overflow {
		return driver.Explanation{
			ID:      "overflow",
			Meaning: fmt.Sprintf("there were more than %d kinds of rejection; these are the rest", maxRejectionKinds),
			Help:    "see the broker's log",
		}
	}

	if e, ok := p.Explain(key.Code, key.Kind); ok {
		return e
	}

	return driver.Explanation{
		ID:      "unknown",
		Meaning: "rmqbench does not know this kind of rejection",
		Help:    "look for the remark in the broker's log",
	}
}

// CodeName returns the protocol's name of a response code, or "code N".
func CodeName(p driver.Explainer, code int32) string {
	if name := p.CodeName(code); name != "" {
		return name
	}
	return fmt.Sprintf("code %d", code)
}

// cleanRemark reduces a remark to one line of bounded length.
func cleanRemark(s string) string {
	s = s[:min(len(s), 4*maxRemark)] // a remark may be a stack trace
	s = strings.Map(func(c rune) rune {
		if unicode.IsControl(c) || c == utf8.RuneError {
			return ' '
		}
		return c
	}, s)

	s = strings.Join(strings.Fields(s), " ")
	if len(s) <= maxRemark {
		return s
	}

	const ellipsis = "…"
	end := maxRemark - len(ellipsis)
	for !utf8.RuneStart(s[end]) {
		end--
	}

	// A word is cut only if it is most of the remark.
	if space := strings.LastIndexByte(s[:end+1], ' '); space > end/2 {
		end = space
	}
	return s[:end] + ellipsis
}
