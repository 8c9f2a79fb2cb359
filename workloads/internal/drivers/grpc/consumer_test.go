package grpc

import (
	"context"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/workloads/driver"
)

// sendBackStatus fails the first request that returns a message.
func (f *fakeProxy) sendBackStatus() *v2.Status {
	if f.calls.Add(1) == 1 {
		return &v2.Status{Code: v2.Code_INTERNAL_SERVER_ERROR}
	}
	return statusOK
}

func (f *fakeProxy) ForwardMessageToDeadLetterQueue(
	context.Context, *v2.ForwardMessageToDeadLetterQueueRequest,
) (*v2.ForwardMessageToDeadLetterQueueResponse, error) {
	return &v2.ForwardMessageToDeadLetterQueueResponse{Status: f.sendBackStatus()}, nil
}

func (f *fakeProxy) ChangeInvisibleDuration(
	context.Context, *v2.ChangeInvisibleDurationRequest,
) (*v2.ChangeInvisibleDurationResponse, error) {
	return &v2.ChangeInvisibleDurationResponse{Status: f.sendBackStatus()}, nil
}

func TestFailedSendBackIsRepeated(t *testing.T) {
	t.Parallel()

	for name, sendBack := range map[string]func(*job){
		"dead letter": func(j *job) { j.forwardToDeadLetters(new(v2.Message), 1, 1) },
		"retry":       func(j *job) { j.redeliver(new(v2.Message), 0) },
	} {
		f := startFake(t, nil)
		d := newDriver(t, driver.Options{Addresses: []string{f.addr}})
		member, err := d.NewConsumer(t.Context(), driver.ConsumerConfig{Group: "g", Topic: "t"})
		if err != nil {
			t.Fatal(err)
		}

		c := member.(*consumer)
		c.mu.Lock()
		p := c.pollers[pollerKey{broker: "a"}]
		c.mu.Unlock()
		sendBack(&job{poller: p, from: p.queue.Load()})

		if err := c.Close(t.Context()); err != nil || f.calls.Load() != 2 {
			t.Errorf("%s: %d requests, want 2; closing: %v", name, f.calls.Load(), err)
		}
	}
}

func (*fakeProxy) NotifyClientTermination(
	context.Context, *v2.NotifyClientTerminationRequest,
) (*v2.NotifyClientTerminationResponse, error) {
	return &v2.NotifyClientTerminationResponse{Status: statusOK}, nil
}
