package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/sysmon"
)

// backlogStage has files of 64 MiB, because recovery reads the last three at startup.
var backlogStage = stage{
	name:     "backlog",
	settings: map[string]string{"mappedFileSizeCommitLog": fmt.Sprint(64 << 20)},
	prepare:  prepareBacklog,
	rows: []row{
		{
			name:    "pull-cold",
			title:   "pull of a cold backlog, 8 queues",
			unit:    perSecond,
			goal:    goal{value: 2},
			linux:   true,
			measure: pullCold,
		},
		{name: "pull-warm", title: "pull of a warm backlog, 8 queues", unit: perSecond, warm: true, measure: pullWarm},
		{name: "lookup", title: "lookup by key, 8 at once", unit: queries, warm: true, measure: measureLookup},
	},
}

// Topics of the backlog stage. The log starts with the cold one. The warm one fills the end of the log, which
// recovery reads at startup.
const (
	coldTopic = "cold"
	warmTopic = "warm"

	coldMessages = 6000 * fillUnit
	warmMessages = 1200 * fillUnit
	backlogSize  = 1024
)

// prepareBacklog fills the broker, restarts it, and warms it up with pulls. In between it drops the log from
// the page cache, which is only possible for pages that no process has mapped.
func prepareBacklog(ctx context.Context, t *target) error {
	if err := t.startWithMessages(ctx, coldTopic, coldMessages, backlogSize, false); err != nil {
		return err
	}
	if err := t.startWithMessages(ctx, warmTopic, warmMessages, backlogSize, true); err != nil {
		return err
	}
	if err := t.stop(); err != nil {
		return err
	}
	if err := dropCache(t.dir); err != nil {
		return err
	}
	if err := t.startWithTopic(ctx, warmTopic); err != nil {
		return err
	}

	// A cold read cannot be repeated, so its code is warmed up on the other topic.
	return t.bench.warmUp(ctx, &row{name: "pull-cold", measure: pullWarm}, t)
}

// pullCold pulls this round's part of the cold topic, once. It is cold for this kernel; a disk or a hypervisor may still
// have it in a cache. The log is small enough for both brokers to assume that it is in memory, and to return 32 messages
// for each pull.
func pullCold(ctx context.Context, t *target, round int) (sample, error) {
	const perQueue = coldMessages / benchQueues
	from := int64(perQueue * round / t.bench.rounds)
	to := int64(perQueue * (round + 1) / t.bench.rounds)
	if err := dropCache(t.dir); err != nil { // drops what earlier rounds have read ahead
		return sample{}, err
	}

	usage := sysmon.New(t.servers)
	s, err := t.measureLoops(ctx, benchQueues, pulls{topic: coldTopic, size: backlogSize, from: from, to: to}.loop, 0)
	if share := float64(t.diskReads(usage)) / float64((to-from)*benchQueues*backlogSize); share < 0.9 {
		s.Invalid = true
		s.Note = fmt.Sprintf("not cold: only %.0f%% was read from a disk", 100*share)
	}

	return s, err
}

// pullWarm pulls the warm topic over and over.
func pullWarm(ctx context.Context, t *target, _ int) (sample, error) {
	return t.measureLoops(ctx, benchQueues,
		pulls{topic: warmTopic, size: backlogSize, to: warmMessages / benchQueues, repeat: true}.loop, t.bench.duration)
}

// pulls read the same range of each queue of a topic.
type pulls struct {
	topic    string
	size     int // of a body
	from, to int64
	repeat   bool
	rate     int // messages per second from all queues; 0: as many as possible
	// groups, if there are any, alternate. Like consumers that keep up, they get one message from a pull and commit with
	// it. The offset that they commit is always 0, because Java's broker logs one that goes back.
	groups []string
}

func (p pulls) loop(queue int32) requestLoop {
	header := protocol.PullMessageRequestHeader{
		ConsumerGroup:  "bench",
		Topic:          p.topic,
		QueueID:        queue,
		QueueOffset:    p.from,
		MaxMsgNums:     32,
		SysFlag:        protocol.PullSubscription,
		Subscription:   "*",
		ExpressionType: protocol.ExpressionTag,
	}
	if p.groups != nil {
		header.MaxMsgNums = 1
		header.SysFlag |= protocol.PullCommitOffset
	}

	cmd := protocol.Command{Code: protocol.CodePullMessage, Header: &header}
	var response protocol.PullMessageResponseHeader
	began := time.Now()
	return requestLoop{
		next: func() *protocol.Command {
			if p.rate > 0 { // the queues alternate
				due := (header.QueueOffset-p.from)*benchQueues + int64(queue*header.MaxMsgNums)
				time.Sleep(time.Until(began.Add(time.Duration(due) * time.Second / time.Duration(p.rate))))
			}

			if header.QueueOffset >= p.to {
				if !p.repeat {
					return nil
				}
				header.QueueOffset = p.from
			}

			if p.groups != nil {
				header.ConsumerGroup = p.groups[header.QueueOffset%int64(len(p.groups))]
			}
			return &cmd
		},
		count: func(resp *protocol.Command) (int64, error) {
			if err := response.Decode(resp.Fields); err != nil {
				return 0, fmt.Errorf("pull of queue %d: %w", queue, err)
			}
			if resp.Status != protocol.RespSuccess || response.NextBeginOffset <= header.QueueOffset {
				return 0, fmt.Errorf("pull of queue %d from %d: the broker responded with %d %s, next %d",
					queue, header.QueueOffset, resp.Status, resp.Remark, response.NextBeginOffset)
			}

			n := response.NextBeginOffset - header.QueueOffset
			if int64(len(resp.Body)) < n*int64(p.size) {
				return 0, fmt.Errorf("pull of queue %d from %d: %d bytes for %d messages", queue, header.QueueOffset, len(resp.Body), n)
			}

			header.QueueOffset = response.NextBeginOffset
			return n, nil
		},
	}
}

// measureLookup queries random messages of the warm topic by key.
func measureLookup(ctx context.Context, t *target, _ int) (sample, error) {
	return t.measureLoops(ctx, 8, lookupLoop, t.bench.duration)
}

func lookupLoop(int32) requestLoop {
	header := protocol.QueryMessageRequestHeader{Topic: warmTopic, MaxNum: 32, EndTimestamp: math.MaxInt64}
	cmd := protocol.Command{Code: protocol.CodeQueryMessage, Header: &header}
	return requestLoop{
		next: func() *protocol.Command {
			header.Key = keyOf(rand.Int64N(warmMessages))
			return &cmd
		},
		count: func(resp *protocol.Command) (int64, error) {
			if resp.Status != protocol.RespSuccess || len(resp.Body) < backlogSize {
				return 0, fmt.Errorf("lookup of key %s: the broker responded with %d %s with %d bytes",
					header.Key, resp.Status, resp.Remark, len(resp.Body))
			}
			return 1, nil
		},
	}
}
