package broker

import (
	"slices"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// TestDelayedMessagesAcrossFailover: a master gets delayed messages and delivers some of them. Its successor
// delivers the others, and none twice.
func TestDelayedMessagesAcrossFailover(t *testing.T) {
	t.Parallel()
	g := StartGroup(t)
	soon := func(c *Config) { c.MessageDelayLevel, c.SlaveSyncInterval = "1s 8s", 20 }
	master, slave := startWith(t, g.ReplicaConfig(soon)), startWith(t, g.ReplicaConfig(soon))
	master.awaitInSync(2)
	send := func(when, level string, after time.Duration) {
		master.Send("T", 0, "delayed "+when, props("DELAY", level))
		master.Send("T", 0, "timed "+when, props("TIMER_DELIVER_MS", number(time.Now().Add(after).UnixMilli()), "UNIQ_KEY", protocol.NewUniqKey()))
	}
	send("early", "1", time.Second)
	want := []string{"delayed early", "delayed late", "timed early", "timed late"}
	eventually(t, "the early ones", func() bool { return master.b.store.MaxOffset("T", 0) == 2 })
	eventually(t, "the slave knows that", func() bool {
		next, _ := slave.b.delay.Progress(0)
		return next == 1 && slave.b.timer.Checkpoint().MasterTimerQueueOffset == 1
	})
	send("late", "2", 8*time.Second)
	master.kill()
	eventually(t, "another master", slave.isMaster)
	eventually(t, "the late ones", func() bool { return slave.b.store.MaxOffset("T", 0) >= 4 })
	time.Sleep(100 * time.Millisecond) // time for duplicates to arrive
	var got []string
	for _, m := range slave.Pull(PullHeader("reader", "T", 0, 0, 0, "*")).Messages {
		got = append(got, string(m.Body))
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("delivered %q, want %q", got, want)
	}
}
