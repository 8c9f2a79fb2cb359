package wire

import (
	"errors"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func TestSendToQueueAndReadBack(t *testing.T) {
	t.Parallel()

	f := newFakeCluster(t)
	f.addTopic("orders", 3)
	f.override(func(r *remoting.Request) bool {
		isStuck := r.Code == protocol.CodePullMessage && number(r, "queueId") == 1
		if isStuck {
			r.Reply(&protocol.Command{Status: protocol.RespPullNotFound, Header: &protocol.PullMessageResponseHeader{}})
		}
		return isStuck
	})

	a, err := NewAdmin(f.options())
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()

	queues, err := a.WritableQueues(t.Context(), "orders")
	if err != nil || len(queues) != 3 {
		t.Fatalf("queues %v, error %v", queues, err)
	}

	for i, want := range []error{nil, errNotReturned, nil} {
		readBack, err := a.SendToQueue(t.Context(), "orders", queues[i], "key", "body")
		if err != nil {
			t.Fatal(err)
		}
		if err := readBack(t.Context()); !errors.Is(err, want) {
			t.Errorf("queue %d: error %v, want %v", i, err, want)
		}
	}
}
