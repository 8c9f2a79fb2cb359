package recorder

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

const (
	maxRejectionKinds = 64  // kinds that a run counts separately; all further ones are otherKind
	maxRemark         = 200 // bytes kept of a remark
	otherKind         = "other"
)

type rejectionKey struct {
	code int32
	kind string
}

// overflow is the key for all kinds beyond maxRejectionKinds. No rejection has code 0.
var overflow = rejectionKey{0, otherKind}

// Rejections counts rejected messages by kind. It is safe for concurrent use, and adding to a known kind does
// not allocate.
type Rejections struct {
	protocol driver.Protocol

	mu    sync.Mutex
	kinds map[rejectionKey]*rejection
}

// NewRejections returns a counter that classifies and explains rejections with p.
func NewRejections(p driver.Protocol) *Rejections {
	return &Rejections{protocol: p, kinds: map[rejectionKey]*rejection{}}
}

type rejection struct {
	label       string // in results.Point.Rejections
	count       int64
	interval    int64 // part of count since the last Take
	first, last time.Duration
	remark      string
}

// Add counts n messages that were rejected at a time of the run, with the broker's code and remark.
func (r *Rejections) Add(at time.Duration, code int32, remark string, n int64) {
	r.add(RejectionDelta{code, r.protocol.RejectionKind(code, remark), remark, n, at, at})
}

// RejectionDelta counts the rejections of one kind between two times of the run.
type RejectionDelta struct {
	Code         int32
	Kind, Remark string
	Count        int64
	First, Last  time.Duration
}

func (r *Rejections) add(d RejectionDelta) {
	key := rejectionKey{d.Code, d.Kind}
	r.mu.Lock()
	defer r.mu.Unlock()
	one := r.kinds[key]
	if one == nil {
		one = r.addKind(key, d.First, d.Remark)
	}
	one.count += d.Count
	one.interval += d.Count
	one.first, one.last = min(one.first, d.First), max(one.last, d.Last)
}

// Export is Take for a generator, whose coordinator passes the result to Import.
func (r *Rejections) Export() (all []RejectionDelta) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for key, one := range r.kinds {
		if one.interval > 0 {
			all, one.interval = append(all, RejectionDelta{key.code, key.kind, one.remark, one.interval, one.first, one.last}), 0
		}
	}
	return all
}

// Import adds the rejections of a generator.
func (r *Rejections) Import(all []RejectionDelta) {
	for _, d := range all {
		r.add(d)
	}
}

// addKind adds a new kind. It copies the key, which may be part of a remark.
func (r *Rejections) addKind(key rejectionKey, at time.Duration, remark string) *rejection {
	if len(r.kinds) >= maxRejectionKinds {
		key = overflow
		if one := r.kinds[key]; one != nil {
			return one
		}
	}
	key.kind = strings.Clone(key.kind)
	one := &rejection{label: key.label(), first: at, last: at, remark: CleanRemark(remark)}
	r.kinds[key] = one
	return one
}

// label returns a short name: "2 [TIMEOUT_CLEAN_QUEUE]", "17".
func (k rejectionKey) label() string {
	if k == overflow {
		return otherKind
	}
	return strings.TrimSpace(fmt.Sprintf("%d %s", k.code, k.kind))
}

// Take returns the counts since the last call, by label, or nil if there are none.
func (r *Rejections) Take() map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out map[string]int64
	for _, one := range r.kinds {
		if one.interval == 0 {
			continue
		}
		if out == nil {
			out = map[string]int64{}
		}
		out[one.label] = one.interval
		one.interval = 0
	}
	return out
}

// List returns every kind with its explanation, the most frequent first.
func (r *Rejections) List() []results.Rejection {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := []results.Rejection{}
	for key, one := range r.kinds {
		name := CodeName(r.protocol, key.code)
		if key == overflow {
			name = otherKind
		}
		e := r.explain(key)
		out = append(out, results.Rejection{
			Code: key.code, Name: name, Kind: key.kind, Remark: one.remark, Count: one.count,
			First: one.first.Milliseconds(), Last: one.last.Milliseconds(),
			Meaning: e.Meaning, Setting: e.Setting, Help: e.Help, Explanation: e.ID,
		})
	}
	slices.SortFunc(out, func(a, b results.Rejection) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.First, b.First),
			cmp.Compare(a.Code, b.Code), cmp.Compare(a.Kind, b.Kind))
	})
	return out
}

// explain describes a kind of rejection, including those that the protocol does not know.
func (r *Rejections) explain(key rejectionKey) driver.Explanation {
	if key == overflow {
		return driver.Explanation{
			ID:      "overflow",
			Meaning: fmt.Sprintf("there were more than %d kinds of rejection; these are the rest", maxRejectionKinds),
			Help:    "see broker.log",
		}
	}
	if e, ok := r.protocol.Explain(key.code, key.kind); ok {
		return e
	}
	return driver.Explanation{
		ID: "unknown", Meaning: "rmqbench does not know this kind of rejection",
		Help: "look for the remark in broker.log",
	}
}

// CodeName returns the protocol's name of a response code, or "code N".
func CodeName(p driver.Protocol, code int32) string {
	if name := p.CodeName(code); name != "" {
		return name
	}
	return fmt.Sprintf("code %d", code)
}

// CleanRemark reduces a remark to one line of bounded length.
func CleanRemark(s string) string {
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
	end := maxRemark
	for !utf8.RuneStart(s[end]) {
		end--
	}
	return s[:end]
}
