package closedloop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

// sendTimeout is far longer than any response should take.
const sendTimeout = 30 * time.Second

// NextMessage fills in a producer's send with this number, counted from 0, or returns false if there is none. The message
// is either new or that of a completed send. The function is called concurrently.
type NextMessage func(m *driver.Message, number int) bool

// ConnectSenders returns a load of producers, each of which keeps cfg.MaxInFlight sends in flight, to the topics of cfg in
// turn. A send that is rejected with SYSTEM_BUSY is repeated, and any other failure is an error of the load.
func ConnectSenders(
	ctx context.Context, d driver.Driver, cfg driver.ProducerConfig, producers int, next NextMessage,
) (l Load, err error) {
	topics := cfg.Topics()
	for i := range producers {
		s := &sender{next: next, topics: topics, firstTopic: i * len(topics) / producers, stopped: make(chan error, cfg.MaxInFlight)}
		cfg.Instance = fmt.Sprintf("%s-%d-%d", cfg.Group, i, rand.Uint32())
		cfg.Timeout = sendTimeout
		cfg.Done = s.handleResult
		cfg.Stagger = float64(i) / float64(producers)
		if s.producer, err = d.NewProducer(ctx, cfg); err != nil {
			return nil, errors.Join(err, l.Close())
		}

		l = append(l, s)
	}

	return l, nil
}

// sender is a producer with a window of messages, each of which is sent again as soon as its response arrives.
type sender struct {
	producer   driver.Producer
	next       NextMessage
	topics     []string
	firstTopic int
	sends      atomic.Int64
	meter      *Meter
	stopped    chan error // receives when a message stops circulating; its capacity is the window
}

func (s *sender) Run(m *Meter) (err error) {
	s.meter = m
	for range cap(s.stopped) {
		s.sendNext(&driver.Message{Queue: -1})
	}
	for range cap(s.stopped) {
		err = cmp.Or(err, <-s.stopped)
	}
	return err
}

func (s *sender) Close() error { return s.producer.Close(context.Background()) }

func (s *sender) sendNext(m *driver.Message) {
	number := int(s.sends.Add(1) - 1)
	if !s.next(m, number) {
		s.stopped <- nil
		return
	}
	m.TopicIndex = int32((s.firstTopic + number) % len(s.topics))
	s.send(m)
}

func (s *sender) send(m *driver.Message) {
	if s.meter.IsEnding() {
		s.stopped <- nil
		return
	}
	m.Topic = s.topics[m.TopicIndex]
	m.Called = time.Now()
	s.producer.Send(m)
}

func (s *sender) handleResult(m *driver.Message, r driver.Result) {
	switch r.Outcome {
	case driver.Acked:
		s.meter.RecordSuccess(m.Called, int64(m.Messages()))
		s.sendNext(m)
	case driver.Busy: // Java's broker rejects sends that wait over 200 ms
		s.meter.RecordRejection()
		s.send(m)
	default: // a closed loop over a failing target would only spin
		s.stopped <- i18n.Errorf("a send failed: %s, code %d %s", r.Outcome, r.Code, r.Remark)
	}
}
