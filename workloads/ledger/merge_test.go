package ledger

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

const (
	shardCount       = 4
	shardedProducers = 8 // two of each shard
	shardedQueues    = 8
)

// shardedRun is one run made by several generators, each with its ledger, and beside
// them one ledger that sees it all.
type shardedRun struct {
	t      *testing.T
	rnd    *rand.Rand
	shards []*Ledger
	all    *Ledger
	now    time.Time

	next  [shardedProducers]int64
	ends  [shardedQueues]int64
	log   [shardedQueues][]*driver.Received // what is stored in each queue
	retry int64                             // places used in the retry topic
	moved int                               // by how much the queues moved from member to member
}

func newShardedRun(t *testing.T, seed uint64) *shardedRun {
	f := &shardedRun{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), now: time.Unix(1_000_000, 0)}
	c := Config{Run: 1, Ordered: true, Groups: []Group{
		{Name: "g", Topic: "t"}, {Name: "tagged", Topic: "t", Tags: "a"}, {Name: "sql", Topic: "t", SQL: "x > 1"},
		{Name: "fan", Topic: "t", Members: shardCount},
		{Name: "matched", Topic: "t", SQL: "TAGS = 'b'", Match: func(tag string, _ []driver.Property) bool { return tag == "b" }},
	}}
	for shard := range shardCount {
		c.Producers = nil
		for p := range shardedProducers {
			c.Producers = append(c.Producers, Producer{Topic: "t", Remote: p%shardCount != shard, MessagesPerKey: 1})
		}
		f.shards = append(f.shards, New(c))
	}
	for p := range c.Producers {
		c.Producers[p].Remote = false
	}
	f.all = New(c)
	return f
}

// each calls do with every ledger: for what all generators are told.
func (f *shardedRun) each(do func(l *Ledger)) {
	for _, l := range f.shards {
		do(l)
	}
	do(f.all)
}

func (f *shardedRun) both(shard int, do func(l *Ledger)) {
	do(f.shards[shard%shardCount])
	do(f.all)
}

func (f *shardedRun) pass(d time.Duration) {
	for end := f.now.Add(d); f.now.Before(end); {
		f.now = f.now.Add(time.Second)
		f.each(func(l *Ledger) { l.Tick(f.now) })
	}
}

// send sends a message, or a batch, with any outcome, and stores it.
func (f *shardedRun) send() {
	p := f.rnd.IntN(shardedProducers)
	q := f.rnd.IntN(shardedQueues)
	m := &driver.Message{Topic: "t", Producer: p, Sequence: f.next[p], Tag: string(rune('a' + f.rnd.IntN(2)))}
	r := driver.Result{Broker: fmt.Sprintf("b%d", q/4), Queue: int32(q % 4), Offset: f.ends[q]}
	if f.rnd.IntN(10) == 0 {
		m.Batch = []driver.Item{{Tag: "a"}, {Tag: "b"}, {Tag: "a"}}
	}
	n := int64(m.Messages())
	f.next[p] += n
	stored := f.rnd.IntN(2) == 0
	switch f.rnd.IntN(20) {
	case 0:
		r.Outcome = driver.Rejected
	case 1:
		r.Outcome = driver.Timeout
	case 2:
		m.Transaction, stored = driver.TxRollback, f.rnd.IntN(4) == 0 && len(m.Batch) == 0
	case 3:
		f.next[p]++ // dropped before it was sent
		stored = true
	default:
		stored = true
	}
	f.both(p, func(l *Ledger) {
		l.RecordSend(m)
		l.RecordResult(m, &r)
	})
	for i := int64(0); stored && i < n; i++ {
		tag := m.Tag
		if len(m.Batch) > 0 {
			tag = m.Batch[i].Tag
		}
		body := make([]byte, payload.IdentitySize+1)
		payload.Stamp(body, payload.Identity{Run: 1, Producer: p, Sequence: m.Sequence + i})
		f.log[q] = append(f.log[q], &driver.Received{Topic: "t", Tag: tag, Broker: r.Broker, Queue: r.Queue, Offset: f.ends[q], Body: body})
		f.ends[q]++
	}
}

// shardedSubscribers are the subscribers of the groups in newShardedRun: 0, 1, 2, then four of "fan", then 7.
var shardedSubscribers = []struct {
	view int
	tag  string // "" for all
}{{0, ""}, {1, "a"}, {2, "b"}, {3, ""}, {4, ""}, {5, ""}, {6, ""}, {7, "b"}}

// get delivers a message to the subscriber's member that owns the queue.
func (f *shardedRun) get(sub, q int, r *driver.Received) {
	shard := q + f.moved
	if sub >= 3 && sub <= 6 {
		shard = sub - 3
	}
	f.both(shard, func(l *Ledger) { l.RecordDelivery(sub, r) })
}

// consume delivers each queue from an offset on to every subscriber, with some anomalies.
func (f *shardedRun) consume(from [shardedQueues]int64) {
	for q := range shardedQueues {
		for _, r := range f.log[q][from[q]:] {
			for _, v := range shardedSubscribers {
				if v.tag == "" || v.tag == r.Tag {
					f.deliver(v.view, q, r)
				}
			}
		}
	}
}

func (f *shardedRun) deliver(sub, q int, r *driver.Received) {
	id, _ := payload.ReadIdentity(r.Body)
	switch f.rnd.IntN(40) {
	case 0: // lost
	case 1: // twice, to one member
		f.get(sub, q, r)
		f.get(sub, q, r)
	case 2: // twice, to two members
		f.get(sub, q, r)
		f.get(sub, q+f.rnd.IntN(3), r)
	case 3: // failed, and tried again, elsewhere
		f.get(sub, q, r)
		f.both(f.shardOf(sub, q), func(l *Ledger) { l.RecordHandlerFailure(sub, id) })
		again := *r
		again.Retry, again.Attempt, again.Queue, again.Offset = true, 1, 0, f.retry
		f.retry++
		switch f.rnd.IntN(3) {
		case 0:
			f.get(sub, q+1, &again)
		case 1: // comes, is failed again and is dead; every generator reads the dead letters
			f.get(sub, q+2, &again)
			f.both(f.shardOf(sub, q+2), func(l *Ledger) { l.RecordHandlerFailure(sub, id) })
			f.each(func(l *Ledger) { l.RecordDeadLetter(l.subscribers[sub].group, r) })
		}
	case 4: // content is damaged
		bad := *r
		bad.Body = append([]byte{}, r.Body...)
		bad.Body[payload.IdentitySize] ^= 1
		f.get(sub, q, &bad)
	case 5: // so early, and one that is foreign
		f.get(sub, q, r)
		f.both(f.shardOf(sub, q), func(l *Ledger) { l.RecordEarly(sub, id, r) })
		f.get(sub, q, &driver.Received{Topic: "t", Tag: "a", Body: []byte("what")})
	case 6: // one that was never sent
		body := make([]byte, payload.IdentitySize)
		payload.Stamp(body, payload.Identity{Run: 1, Producer: id.Producer, Sequence: 1<<30 + f.rnd.Int64N(1<<30)})
		f.get(sub, q, &driver.Received{Topic: "t", Tag: r.Tag, Broker: "b9", Queue: 0, Offset: -1, Body: body})
		f.get(sub, q, r)
	default:
		f.get(sub, q, r)
	}
}

func (f *shardedRun) shardOf(sub, q int) int {
	if sub >= 3 && sub <= 6 {
		return sub - 3
	}
	return q + f.moved
}

// run plays the scenario: load, a rebalance with redeliveries, and a rewind with replays.
func (f *shardedRun) run() {
	for range 2000 {
		f.send()
	}
	f.consume([shardedQueues]int64{})
	f.pass(40 * time.Second)
	from := f.ends
	for range 500 {
		f.send()
	}
	f.consume(from)
	f.each(func(l *Ledger) { l.ExpectRedelivery(0, f.now) })
	f.moved++
	for q := range shardedQueues { // the new member gets the last ones again
		for _, r := range f.log[q][f.ends[q]-20:] {
			f.get(0, q, r)
		}
	}
	f.pass(40 * time.Second)
	f.rewind(0, 60)
}

func (f *shardedRun) rewind(group int, back int64) {
	from := f.ends
	for range 200 {
		f.send()
	}
	inProgress := func(odd int) { // every other message is still in progress
		for q := range shardedQueues {
			for i, r := range f.log[q][from[q]:] {
				if i%2 == odd {
					f.get(group, q, r)
				}
			}
		}
	}
	inProgress(1)
	set := map[driver.Queue]int64{}
	for q := range shardedQueues {
		set[driver.Queue{Broker: fmt.Sprintf("b%d", q/4), ID: int32(q % 4)}] = f.ends[q] - back
	}
	f.each(func(l *Ledger) { l.BeginRewind(group, f.now) })
	inProgress(0)
	f.moved++
	for q := range shardedQueues {
		for i, r := range f.log[q][f.ends[q]-back:] {
			if i == 10 {
				f.each(func(l *Ledger) { l.EndRewind(group, set, nil) })
			}
			if i != 5 || q%2 == 0 { // what had been lost comes now; every other queue misses one
				f.get(group, q, r)
			}
		}
	}
}

// The ledgers of four generators, merged from their files, have the same counts as one ledger of the whole
// load.
func TestMergedLedgersAreOne(t *testing.T) {
	t.Parallel()
	for seed := range uint64(8) {
		f := newShardedRun(t, seed)
		f.run()
		dir := t.TempDir()
		var states []*state
		for _, i := range f.rnd.Perm(shardCount) { // in any order
			l := f.shards[i]
			l.finish(func(int) bool { return true })
			path := filepath.Join(dir, fmt.Sprint(i), results.LedgerFile)
			if err := os.Mkdir(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			saved(t, l, path)
			s, err := readState(filepath.Dir(path))
			if err != nil {
				t.Fatal(err)
			}
			states = append(states, s)
		}
		merged, err := mergeStates(states...)
		if err != nil {
			t.Fatal(err)
		}
		want, wantRest := f.all.finish(func(int) bool { return true })
		got, rest := merged.summarizeAsSaved()
		for _, n := range []int64{
			want.Lost, want.Duplicated, want.Corrupt, want.Foreign, want.Failed, want.Retried, want.Replayed, want.Redelivered, want.NotReplayed,
			want.Dead, want.Early, want.RolledBack, want.Visible, want.UnknownReceived, want.FailedReceived,
		} {
			if n == 0 {
				t.Fatalf("not everything went wrong: %+v", want)
			}
		}
		want.Violations, got.Violations = nil, nil
		want.OffsetsCompared = got.OffsetsCompared // a generator compares only the messages that it sent itself
		if d := cmp.Diff(want, got); d != "" || rest != wantRest {
			t.Errorf("seed %d: (-one +merged):\n%s%+v, want %+v", seed, d, rest, wantRest)
		}
	}
}

func TestMergeRejectsOtherRuns(t *testing.T) {
	t.Parallel()
	c := Config{Run: 1, Producers: []Producer{{Topic: "t"}}, Groups: []Group{{Name: "g", Topic: "t"}}}
	remote, run, more, group := c, c, c, c
	remote.Producers = []Producer{{Topic: "t", Remote: true}}
	run.Run = 2
	more.Producers = []Producer{{Topic: "t"}, {Topic: "t"}}
	group.Producers = remote.Producers
	group.Groups = []Group{{Name: "h", Topic: "t"}}
	for _, tt := range []struct {
		other Config
		want  string
	}{{remote, ""}, {c, "producer 0 is in two"}, {run, "run 2"}, {more, "producers"}, {group, "consumer groups"}} {
		_, err := mergeStates(&New(c).state, &New(tt.other).state)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%v, want %q", err, tt.want)
		}
	}
	if _, err := mergeStates(); err == nil {
		t.Error("nothing was merged without an error")
	}
}
