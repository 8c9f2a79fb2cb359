//go:build java

package pairs

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

func TestJava(t *testing.T) {
	const (
		minInvisibleTime = 5 * time.Second // of Java's consumer
		parallel         = 24              // each Java client has dozens of threads
	)
	runTable(t, startAgent(t), minInvisibleTime, parallel)
}

// javaClient is Apache RocketMQ's client. All its producers and consumers run in one JVM,
// test/java/Agent.java, which takes commands on its standard input.
type javaClient struct {
	ids      atomic.Int64
	results  sync.Map      // command id → chan agentEvent
	handlers sync.Map      // consumer id → func(delivery) bool
	exited   chan struct{} // closed when the agent's output has ended

	mu sync.Mutex // guards in
	in *json.Encoder
}

type agentCommand struct {
	ID       int64    `json:"id"` // also names the client that the command starts
	Op       string   `json:"op"`
	Target   int64    `json:"target"` // a client or a delivery
	Endpoint endpoint `json:"endpoint"`
	Topic    string   `json:"topic"`
	Success  bool     `json:"success"`
	Args     any      `json:"args"`
}

// agentEvent is a delivery if Consumer is set, and otherwise the result of a command.
type agentEvent struct {
	ID       int64                 `json:"id"`
	Consumer int64                 `json:"consumer"`
	Delivery delivery              `json:"delivery"`
	Sent     sendResult            `json:"sent"`
	Error    string                `json:"error"`
	Code     protocol.ResponseCode `json:"code"` // the broker's response code, if it caused the error
}

// startAgent starts the JVM. It exits when its input ends, even if this process is killed.
func startAgent(t *testing.T) *javaClient {
	cmd := harness.Java(t, t.TempDir(), "-Drocketmq.client.rebalance.waitInterval=1000", "-Drocketmq.log.level=WARN", "Agent")
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}

	j := &javaClient{in: json.NewEncoder(in), exited: make(chan struct{})}
	var readErr error
	go func() {
		defer close(j.exited)
		readErr = j.read(out)
	}()
	t.Cleanup(func() {
		_ = in.Close()
		<-j.exited
		if err := errors.Join(readErr, cmd.Wait()); err != nil {
			t.Errorf("Java agent: %v", err)
		}
		if t.Failed() {
			t.Logf("standard error of the Java agent:\n%s", &stderr)
		}
	})

	if _, err := j.call(t.Context(), agentCommand{Op: "ping"}); err != nil { // so that no cell's timeout includes the start
		t.Fatal(err)
	}
	return j
}

func (j *javaClient) read(out io.Reader) error {
	for dec := json.NewDecoder(out); dec.More(); {
		var e agentEvent
		if err := dec.Decode(&e); err != nil {
			return err
		}

		if handle, ok := j.handlers.Load(e.Consumer); ok {
			go func() { // an error means that the agent has exited, which the cleanup reports
				success := handle.(func(delivery) bool)(e.Delivery)
				_, _ = j.call(context.Background(), agentCommand{Op: "settle", Target: e.ID, Success: success})
			}()
		} else if result, ok := j.results.LoadAndDelete(e.ID); ok {
			result.(chan agentEvent) <- e
		}
	}

	return nil
}

// call sends a command and waits for its result. A command without an id gets a new one.
func (j *javaClient) call(ctx context.Context, cmd agentCommand) (agentEvent, error) {
	if cmd.ID == 0 {
		cmd.ID = j.ids.Add(1)
	}

	result := make(chan agentEvent, 1)
	j.results.Store(cmd.ID, result)

	j.mu.Lock()
	err := j.in.Encode(cmd)
	j.mu.Unlock()
	if err != nil {
		return agentEvent{}, err
	}

	select {
	case <-ctx.Done():
		return agentEvent{}, ctx.Err()
	case <-j.exited:
		return agentEvent{}, errors.New("the Java agent has exited")
	case e := <-result:
		switch {
		case e.Code != protocol.RespSuccess:
			return e, &protocol.ResponseError{Code: e.Code, Remark: e.Error}
		case e.Error != "":
			return e, errors.New(e.Error)
		}
		return e, nil
	}
}

func (j *javaClient) stop(id int64) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, _ = j.call(ctx, agentCommand{Op: "stop", Target: id}) // at the latest, the client ends with the JVM
}

func (*javaClient) returnsReplyBody() bool { return true }

func (j *javaClient) newConsumer(ctx context.Context, e endpoint, o consumerOptions, handle func(delivery) bool) (func(), error) {
	id := j.ids.Add(1)
	j.handlers.Store(id, handle)
	_, err := j.call(ctx, agentCommand{ID: id, Op: "consumer", Endpoint: e, Args: o})
	return func() { j.stop(id) }, err
}

type javaProducer struct {
	client *javaClient
	id     int64
	topic  string
}

func (j *javaClient) newProducer(ctx context.Context, e endpoint, o producerOptions) (producer, error) {
	started, err := j.call(ctx, agentCommand{Op: "producer", Endpoint: e, Args: o})
	return &javaProducer{j, started.ID, o.Topic}, err
}

func (p *javaProducer) send(ctx context.Context, m message) (sendResult, error) {
	e, err := p.client.call(ctx, agentCommand{Op: "send", Target: p.id, Topic: p.topic, Args: m})
	return e.Sent, err
}

func (p *javaProducer) stop() { p.client.stop(p.id) }
