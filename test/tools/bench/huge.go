package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/refbroker/admin"
	"rmqbench/report/locale"
	"rmqbench/workloads/closedloop"
	"rmqbench/workloads/sysmon"
)

// hugeStage is one experiment on each broker: it stores a backlog whose log is larger than the machine's memory, drains
// it while a producer goes on sending, and restarts the broker on the full store.
var hugeStage = stage{
	name:    "huge",
	long:    true,
	oneJava: true,
	serial:  true,
	rounds:  1,
	settings: map[string]string{
		"cleanFileForciblyEnable":         "false", // else the backlog is deleted when the disk is 85% full
		"maxTransferCountOnMessageInDisk": "32",    // as for cached messages; the default of 8 suits larger ones
	},
	rows: []row{
		{
			name:    "huge-drain",
			title:   "huge backlog: drain at full speed, 8 queues",
			unit:    perSecond,
			linux:   true,
			measure: measureHugeBacklog,
		},
		{
			name:  "huge-p99",
			title: "huge backlog: p99 of 5,000 sends/s during the drain at full speed",
			unit:  micros,
			from:  "huge-drain",
		},
		{name: "huge-p99-before", title: "huge backlog: send p99 before there is one", unit: micros, from: "huge-drain"},
		{
			name:  "huge-p99-growth",
			title: "huge backlog: send p99 during the drain at full speed / before",
			unit:  unit{lower: true, digits: 1},
			from:  "huge-drain",
		},
		{
			name:  "huge-p99-limit",
			title: "huge backlog: send p99 during the drain at full speed / that of the limit",
			unit:  unit{lower: true, digits: 1},
			goal:  goal{atMost: 1},
			from:  "huge-drain",
		},
		{name: "huge-p99-paced", title: "huge backlog: send p99 during a drain at 50,000 msg/s", unit: micros, from: "huge-drain"},
		{
			name:  "huge-p99-paced-growth",
			title: "huge backlog: send p99 during a drain at 50,000 msg/s / before",
			unit:  unit{lower: true, digits: 1},
			goal:  goal{atMost: 2},
			from:  "huge-drain",
		},
		{name: "huge-restart", title: "huge backlog: start to readable after a clean stop", unit: millis, from: "huge-drain"},
		{name: "huge-recovery", title: "huge backlog: start to readable after kill -9", unit: millis, from: "huge-drain"},
		{
			name:    "huge-anon",
			title:   "huge backlog: peak anonymous RSS",
			unit:    megabytes,
			ownHeap: true,
			goal:    goal{atMost: 200 << 20 / 1e6},
			from:    "huge-drain",
		},
	},
}

const (
	hugeTopic    = "huge"
	hugeMessages = 100_000_000 // the default of -huge
	fillStep     = 4_000_000   // messages after which dispatch may catch up; a multiple of fillUnit

	// A drain at full speed takes all CPUs of a small machine, so the sends then measure its scheduler, in the broker and
	// in this program. The drain therefore begins at pacedRate, in messages per second, which shows the effect of the
	// backlog itself.
	pacedRate = 50_000

	// Bytes that a message of fill, with a key, takes besides its body.
	recordOverhead = 189 // in the log, with the properties that brokers add
	indexOverhead  = 42  // its entries in the consume queue and in the index, and its share of the index's slots
)

// hugeBacklog is the size of the experiment.
type hugeBacklog struct {
	messages int64
	size     int // of a body
}

// planBacklog returns a backlog whose log is a twentieth larger than the memory if it has hugeMessages. Fewer messages
// are no larger, so that a trial is short.
func planBacklog(messages, memory int64) hugeBacklog {
	return hugeBacklog{
		messages: (messages + fillUnit - 1) / fillUnit * fillUnit,
		size:     max(64, int(memory*21/20/hugeMessages)-recordOverhead),
	}
}

// checkSpace returns an error if the backlog does not fit on a disk. Both brokers reject sends when it is 90% full, and no
// setting raises that. Like them, it leaves out the blocks that are reserved for the super user.
func (h hugeBacklog) checkSpace(used, available int64) error {
	const probeBytes = 1 << 30 // for the sends besides the backlog
	needed := h.messages*int64(h.size+recordOverhead+indexOverhead) + probeBytes
	room := (used+available)*9/10 - used
	if needed <= room {
		return nil
	}
	return fmt.Errorf("the backlog needs %.1f GB, but after %.1f GB the disk is 90%% full, and brokers reject sends: "+
		"free some space, choose another disk with -dir, or fewer messages with -huge", float64(needed)/1e9, float64(max(0, room))/1e9)
}

func measureHugeBacklog(ctx context.Context, t *target, _ int) (sample, error) {
	b := t.bench
	h := planBacklog(b.huge, b.machine.MemoryBytes)
	var disk unix.Statfs_t
	if err := unix.Statfs(b.dir, &disk); err != nil {
		return sample{}, fmt.Errorf("checking the disk of %s: %w", b.dir, err)
	}
	if err := h.checkSpace(int64((disk.Blocks-disk.Bfree)*uint64(disk.Bsize)), int64(disk.Bavail*uint64(disk.Bsize))); err != nil {
		return sample{}, fmt.Errorf("%s: %w", b.dir, err)
	}
	if err := t.startWithTopic(ctx, hugeTopic); err != nil {
		return sample{}, err
	}

	var s sample
	anon, err := t.peakAnonRSS(func() (err error) {
		s, err = h.fillAndDrain(ctx, t)
		return err
	})
	if err != nil {
		return sample{}, err
	}

	for _, restart := range []struct {
		row  string
		stop func() error
	}{{"huge-recovery", t.kill}, {"huge-restart", t.stop}} {
		if err := restart.stop(); err != nil {
			return sample{}, err
		}

		_, abortErr := os.Stat(filepath.Join(t.store(), "abort"))
		took, err := t.startToReadable(ctx, hugeTopic, h.messages)
		if err != nil {
			return sample{}, fmt.Errorf("%s: %w", restart.row, err)
		}

		result := sample{Value: float64(took.Microseconds()) / 1000}
		if restart.row == "huge-restart" && !errors.Is(abortErr, fs.ErrNotExist) {
			result.Invalid = true
			result.Note = "it did not stop cleanly in time"
		}

		recovered, _, err := t.memory()
		if err != nil {
			return sample{}, err
		}

		s.derived[restart.row] = result
		anon = max(anon, recovered)
	}

	memory := sample{Value: anon}
	if t.isJava() {
		memory.Note = "includes the whole heap that it was given"
	}

	s.derived["huge-anon"] = memory
	return s, t.stop()
}

// fillAndDrain returns the sample of the drain, and with it those of the sends.
func (h hugeBacklog) fillAndDrain(ctx context.Context, t *target) (s sample, err error) {
	if err := h.warmUp(ctx, t); err != nil {
		return s, err
	}

	before, err := t.probeSends(ctx, h.size, func() error { return sleep(ctx, 10*t.bench.duration) })
	if err != nil {
		return s, err
	}

	for stored := int64(0); stored < h.messages; stored += fillStep {
		fmt.Fprintf(os.Stderr, "%s huge: %s has %s messages\n", time.Now().Format(time.TimeOnly), t.name, locale.Whole(float64(stored)))
		if err := t.fill(ctx, hugeTopic, min(fillStep, h.messages-stored), h.size, true); err != nil {
			return s, err
		}
	}

	if err := h.warmUp(ctx, t); err != nil { // minutes of batches have changed what the JVM compiles
		return s, err
	}

	first := min(int64(10*t.bench.duration.Seconds()*pacedRate), h.messages/2) / fillUnit * fillBatch // of each queue
	paced, _, err := t.probePulls(ctx, pulls{topic: hugeTopic, size: h.size, to: first, rate: pacedRate}, 0)
	if err != nil {
		return s, err
	}

	echo, err := startEcho(ctx, t.bench)
	if err != nil {
		return s, err
	}
	defer echo.stopLimit()
	defer echo.remove()

	// The limit gets the same sends at the same time, so it waits for a CPU as long as the broker does. These sends
	// add to the load of the machine, and thereby to huge-p99 and huge-p99-growth.
	var during sample
	limit, err := echo.probeSends(ctx, h.size, func() (err error) {
		s, during, err = h.drain(ctx, t, first)
		return err
	})

	s.derived = map[string]sample{
		"huge-p99-before": before,
		"huge-p99":        during, "huge-p99-growth": latencyGrowth(before, during), "huge-p99-limit": latencyGrowth(limit, during),
		"huge-p99-paced": paced, "huge-p99-paced-growth": latencyGrowth(before, paced),
	}
	return s, err
}

func latencyGrowth(before, after sample) sample {
	if before.Invalid || after.Invalid {
		return sample{Invalid: true, Note: "there were too few sends for a p99"}
	}
	if max(before.Value, after.Value) == unbounded {
		return sample{Value: unbounded}
	}
	return sample{Value: after.Value / before.Value}
}

// warmUp runs the sends and the pulls of the drain, on a few messages of another topic.
func (h hugeBacklog) warmUp(ctx context.Context, t *target) error {
	const messages = 100 * fillUnit
	if err := t.startWithMessages(ctx, warmTopic, messages, h.size, false); err != nil {
		return err
	}

	measure := func(ctx context.Context, t *target, _ int) (s sample, err error) {
		s, _, err = t.probePulls(ctx, pulls{topic: warmTopic, size: h.size, to: messages / benchQueues, repeat: true}, t.bench.duration)
		return s, err
	}
	return t.bench.warmUp(ctx, &row{name: "huge-drain", measure: measure}, t)
}

// drain pulls the backlog as fast as possible, from an offset of each queue. Its CPU time includes that of the sends.
func (h hugeBacklog) drain(ctx context.Context, t *target, from int64) (s, sends sample, err error) {
	info, err := admin.At(t.client, t.broker.Address).RuntimeInfo(ctx)
	if err != nil {
		return s, sends, err
	}

	logBytes, err := strconv.ParseFloat(info["commitLogMaxOffset"], 64)
	if err != nil {
		return s, sends, fmt.Errorf("reading the size of the commit log: %w", err)
	}

	usage := sysmon.New(t.servers)
	var pulled closedloop.Result
	cpu, err := t.measureCPU(ctx, func() (_ int64, err error) {
		sends, pulled, err = t.probePulls(ctx, pulls{topic: hugeTopic, size: h.size, from: from, to: h.messages / benchQueues}, 0)
		return pulled.Messages, err
	})

	s = loadSample(pulled, cpu)
	s.Note = fmt.Sprintf("had %s messages of %d B in a log of %.1f GB, and read %.1f GB from the disk",
		locale.Whole(float64(h.messages)), h.size, logBytes/1e9, float64(t.diskReads(usage))/1e9)
	return s, sends, err
}
