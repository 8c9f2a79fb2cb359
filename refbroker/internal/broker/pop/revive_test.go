package pop

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// popDue pops n messages of queue 0 of T, whose invisible time is over at once. It returns
// the reviver that has to deliver them again.
func (p *connectedBroker) popDue(n int) *reviver {
	p.T.Helper()
	p.b.awaitDispatch()
	if got := p.Pop("G", "T", "queueId", "0", "invisibleTime", "1"); len(got.Messages) != n {
		p.T.Fatalf("popped %q, want %d messages", got.Bodies(), n)
	}
	p.b.awaitDispatch()
	return p.b.pop.newReviver(0)
}

// checkpoints returns the checkpoints that are not due yet.
func (p *connectedBroker) checkpoints() []protocol.PopCheckpoint {
	p.T.Helper()
	p.b.awaitDispatch()
	var res store.GetResult
	defer res.Release()

	p.b.store.Get(store.GetQuery{Topic: meta.TopicTimer, MaxMessages: 32}, &res)
	var all []protocol.PopCheckpoint
	for _, segment := range res.Segments {
		err := protocol.DecodeMessages(segment, func(m *protocol.Message) error {
			all = append(all, protocol.PopCheckpoint{})
			return all[len(all)-1].Decode([]byte(string(m.Body)))
		})
		if err != nil {
			p.T.Fatal(err)
		}
	}

	return all
}

// TestReviveQueues raises reviveQueueNum: pops use the further queues, and so do the messages that
// are redelivered, although topics.json keeps the old number.
func TestReviveQueues(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	withManualRevive(&cfg)
	p := startWith(t, cfg)
	p.Send("first", 0, "a", "") // so that topics.json is written
	p.close()
	cfg.ReviveQueueNum = 2
	p = startWith(t, cfg)
	p.SendAll("T", "a", "b")

	for queue := range 2 {
		got := p.Pop("G", "T", "queueId", number(queue), "invisibleTime", "1")
		if len(got.Messages) != 1 {
			t.Fatalf("popped %q from queue %d", got.Bodies(), queue)
		}
	}

	p.b.awaitDispatch()

	for queue := range int32(2) {
		if n := p.b.store.MaxOffset(p.b.tables.Topics.ReviveTopic(), queue); n != 1 {
			t.Errorf("revive queue %d has %d records, want 1", queue, n)
		}
	}

	if n := p.b.pop.reviveQueues(); n != 2 {
		t.Errorf("%d revive queues are read, want 2", n)
	}
}

// TestReviveOddMessages revives messages whose group was deleted, or that have no body. One that cannot be
// stored does not delay the others.
func TestReviveOddMessages(t *testing.T) {
	t.Parallel()
	cfg := brokertest.Config(storetest.TempDir(t))
	withManualRevive(&cfg)
	cfg.EnabledAppendPropCRC = false
	p := startWith(t, cfg)
	full := props("k", strings.Repeat("x", protocol.MaxPropertiesLen-3)) // leaves no room for a checksum
	p.Send("T", 0, "first", "")
	p.b.store.Append(&protocol.Message{Topic: "T", Body: []byte("x"), Properties: full, BornHost: p.b.storeHost})
	p.b.store.Append(&protocol.Message{Topic: "T", Body: []byte{}, BornHost: p.b.storeHost})
	p.b.store.Append(&protocol.Message{Topic: "T", Body: []byte("y"), Properties: full, BornHost: p.b.storeHost})
	p.popDue(4)
	p.close()

	cfg.EnabledAppendPropCRC = true
	p = startWith(t, cfg)
	p.b.tables.Groups.Remove("G")
	if err := p.b.pop.newReviver(0).run(math.MaxInt64, nil); err != nil {
		t.Fatal(err)
	}
	if got := p.PullAll("%RETRY%G_T", 0, 2); string(got[0].Body) != "first" || len(got[1].Body) != 0 {
		t.Errorf("%q and %q come again", got[0].Body, got[1].Body)
	}
	all := p.checkpoints()
	if len(all) != 1 || fmt.Sprint(all[0].Num, all[0].StartOffset, all[0].Diffs, all[0].Attempts) != "2 1 [0 2]1" {
		t.Errorf("checkpoints of the others: %+v", all)
	} else if wait := time.Until(time.UnixMilli(all[0].Due())); wait > 10*time.Second || wait < -time.Minute {
		t.Errorf("they come again in %s", wait)
	}
	if at := p.b.tables.Offsets.Query(protocol.TopicGroup{Topic: p.b.tables.Topics.ReviveTopic(), Group: ReviveGroup}, 0); at != 0 {
		t.Errorf("done up to %d, want 0", at)
	}
}

// TestReviveUnreadable: a message that the disk cannot read is redelivered later.
func TestReviveUnreadable(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withManualRevive)
	p.Send("T", 0, strings.Repeat("x", 50_000), "")
	v := p.popDue(1)
	if _, err := v.readNew(nil); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(p.b.cfg.Get().StorePathRootDir, "commitlog", fmt.Sprintf("%020d", 0))
	if err := os.Truncate(file, 4096); err != nil {
		t.Fatal(err)
	}
	if err := v.reviveOne(&v.pending[0].PopCheckpoint, 0); err == nil {
		t.Error("a message that the disk does not give counts as expired")
	}
}

// TestReviveStops ends a term between two checkpoints. The next term continues after the first one.
func TestReviveStops(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withManualRevive)
	p.Send("T", 0, "one", "")
	p.popDue(1)
	p.Send("T", 0, "two", "")
	v := p.popDue(1)
	stop := make(chan struct{})

	// The retry topic of the first message closes stop.
	own, err := meta.New(vfs.OS, p.b.cfg.Get, brokertest.Log(t), func(...string) { close(stop) })
	if err != nil || own.Load() != nil {
		t.Fatal("no tables: ", err)
	}

	deps := v.p.Deps
	deps.Topics = own.Topics
	v.p = New(deps)

	for _, stop := range []chan struct{}{stop, nil} {
		if err := v.run(math.MaxInt64, stop); err != nil {
			t.Fatal(err)
		}
		v = p.b.pop.newReviver(0)
	}

	p.b.awaitDispatch()
	if n := p.b.store.MaxOffset("%RETRY%G_T", 0); n != 2 {
		t.Errorf("%d messages come again, want 2", n)
	}
}

// TestReviveInParts reads a long queue in parts, and misses no acknowledgement of the
// checkpoints that it deals with.
func TestReviveInParts(t *testing.T) {
	t.Parallel()

	const count = 60
	p := startConnected(t, withManualRevive)
	begun := time.Now().Add(-time.Hour).UnixMilli()
	var note reviveRecord
	for i := range int64(count) {
		p.Send("T", 0, fmt.Sprint(i), "")
		ck := protocol.PopCheckpoint{
			BrokerName: p.b.Name(), Group: "G", Topic: "T", StartOffset: i, Num: 1, PopTime: begun + i*1000, InvisibleTime: 1,
		}
		if status := p.b.pop.putCheckpoint(&note, 0, &ck); status != store.PutOK {
			t.Fatal(status)
		}

		i -= 2
		if i >= 0 && i%2 == 0 { // two seconds after its own
			note.build(p.b.pop, 0, 1, protocol.TagPopAck, &protocol.PopAck{
				BrokerName: p.b.Name(), Group: "G", Topic: "T", AckOffset: i, StartOffset: i, PopTime: begun + i*1000,
			})
			p.b.store.Append(&note.m)
		}
	}

	p.b.awaitDispatch()
	v := p.b.pop.newReviver(0)
	v.maxPending = 20
	end := p.b.store.MaxOffset(p.b.tables.Topics.ReviveTopic(), 0)
	for runs := 0; v.next < end; runs++ {
		if err := v.run(math.MaxInt64, nil); err != nil {
			t.Fatal(err)
		}
		if runs == 0 && v.next > 2*int64(v.maxPending) {
			t.Errorf("%d of %d records were read at once", v.next, end)
		}
	}

	// The last even one is never acknowledged.
	for _, m := range p.PullAll("%RETRY%G_T", 0, count/2+1) {
		if body := string(m.Body); body != "58" && (body[len(body)-1]-'0')%2 == 0 {
			t.Errorf("%s was acknowledged, and comes again", body)
		}
	}
}

// TestPopFromDeleted deletes a topic with popped messages, and creates it again. The group
// gets all new messages, once.
func TestPopFromDeleted(t *testing.T) {
	t.Parallel()
	p := startConnected(t, withManualRevive)
	p.Send("T", 0, "old", "")
	p.popDue(1)
	old := p.b.tables.Topics.Get("T")
	k := QueueKey{protocol.TopicGroup{Topic: "T", Group: "G"}, 0}
	q := p.b.pop.queues.queue(k)
	q.mu.Lock() // a pop is under way
	deleted := make(chan struct{})
	go func() {
		defer close(deleted)
		p.MustCall(protocol.CodeDeleteTopicInBroker, fields("topic", "T"), nil)
	}()
	eventually.True(t, "the topic gone", func() bool { return p.b.pop.queues.find(k) == nil })
	p.b.tables.Offsets.Commit(k.TopicGroup, 0, 7)
	q.mu.Unlock()
	<-deleted
	late := &popCall{
		popState: popState{p: p.b.pop, topic: old, group: p.b.tables.Groups.Get("G")}, h: protocol.PopMessageRequestHeader{
			MaxMsgNums: 1,
		},
	}
	late.begin()
	late.popQueue(old, 0, 0)
	late.body.release()
	if at := p.b.tables.Offsets.Query(k.TopicGroup, 0); at >= 0 {
		t.Errorf("the group is at %d of a topic that does not exist", at)
	}

	p.Send("T", 0, "new", "")
	v := p.popDue(1)
	if err := v.run(math.MaxInt64, nil); err != nil {
		t.Fatal(err)
	}
	p.b.awaitDispatch()
	if n := p.b.store.MaxOffset("%RETRY%G_T", 0); n != 1 {
		t.Errorf("the new message comes again %d times, want once", n)
	}
}
