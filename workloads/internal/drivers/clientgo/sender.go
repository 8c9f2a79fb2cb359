package clientgo

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	client "github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

// sender makes the sends of a producer's workers. Each worker makes one at a time.
type sender interface {
	// fetchRoute makes the client learn the route of a topic. Otherwise all first sends
	// would look it up, one after the other under a lock.
	fetchRoute(ctx context.Context, topic string)
	// send sends a message and returns the result.
	send(ctx context.Context, m *driver.Message) driver.Result
	Shutdown() error
}

// newSender starts the kind of client that a producer needs.
func newSender(cfg *driver.ProducerConfig, opts ...client.Option) (sender, error) {
	switch {
	case cfg.Transaction && cfg.Request:
		return nil, i18n.Errorf("a message cannot be both a request and part of a transaction")
	case cfg.Transaction:
		return newTransactionSender(cfg, opts...)
	}

	p, err := client.NewDefaultProducer(opts...)
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		return nil, err
	}

	if cfg.Request {
		return &requestSender{
			timeout:  cfg.Timeout,
			shutdown: p.Shutdown,
			request: func(ctx context.Context, timeout time.Duration, done replyCallback, msg *primitive.Message) error {
				return p.RequestAsync(ctx, timeout, done, msg)
			},
		}, nil
	}

	if cfg.OneWay {
		return &oneWaySender{plainSender{p}, p.SendOneWay}, nil
	}
	return &plainSender{p}, nil
}

// oneWaySender sends single messages and batches without asking for a response.
type oneWaySender struct {
	plainSender
	sendOneWay func(ctx context.Context, msgs ...*primitive.Message) error
}

func (p *oneWaySender) send(ctx context.Context, m *driver.Message) driver.Result {
	out := outgoingOf(m)
	if err := p.sendOneWay(ctx, out.messages...); err != nil {
		return out.withQueue(resultOfError(err))
	}
	return out.withQueue(driver.Result{Outcome: driver.OneWay, Offset: -1})
}

// plainSender sends single messages and batches.
type plainSender struct{ syncClient }

// syncClient is the part of the client's producer that plainSender uses.
type syncClient interface {
	SendSync(ctx context.Context, msgs ...*primitive.Message) (*primitive.SendResult, error)
	Shutdown() error
}

func (p *plainSender) fetchRoute(ctx context.Context, topic string) {
	_, _ = p.SendSync(ctx, newRouteProbe(topic))
}

func (p *plainSender) send(ctx context.Context, m *driver.Message) driver.Result {
	switch {
	case m.Transaction != driver.TxNone:
		return unsentResult("the producer was not started for transactions")
	case m.Request:
		return unsentResult("the producer was not started for requests")
	case len(m.Batch) > 0 && m.IsDelayed():
		return unsentResult("the messages of a batch cannot be delayed")
	}

	out := outgoingOf(m)
	r := out.withQueue(resultOf(p.SendSync(ctx, out.messages...)))
	if m.IsDelayed() {
		r.Offset = -1 // the response has the offset in the schedule topic
	}

	return r
}

// requestSender sends requests and waits for their replies. It uses the asynchronous call, because with the
// synchronous one a rejected request takes the whole timeout and loses its response code. The drawback is that
// the client keeps each request without a reply, about 500 bytes, for up to ten minutes.
type requestSender struct {
	timeout  time.Duration
	request  func(ctx context.Context, timeout time.Duration, done replyCallback, msg *primitive.Message) error
	shutdown func() error
}

// replyCallback may be called more than once, with a reply or an error. It gets neither when the client clears its
// table.
type replyCallback = func(ctx context.Context, reply *primitive.Message, err error)

func (r *requestSender) Shutdown() error { return r.shutdown() }

func (r *requestSender) fetchRoute(ctx context.Context, topic string) {
	_ = r.request(ctx, r.timeout, func(context.Context, *primitive.Message, error) {}, newRouteProbe(topic))
}

// noTopic is the name of a topic that does not exist. Nothing is ever sent to it.
const noTopic = "rmqbench-no-such-topic"

// announce makes the client send its first heartbeat. Without it the broker does not know the producer, and cannot pass
// replies to it. Normally the client sends a heartbeat a second after the start; it sends one at once when it looks up
// a topic that the name server does not know.
func (r *requestSender) announce(ctx context.Context) { r.fetchRoute(ctx, noTopic) }

func (r *requestSender) send(ctx context.Context, m *driver.Message) driver.Result {
	if !m.Request || len(m.Batch) > 0 || m.Transaction != driver.TxNone {
		return unsentResult("the producer was started for requests only")
	}

	out := outgoingOf(m)
	msg := out.messages[0]
	msg.Body = bytes.Clone(msg.Body) // the client may still read it after the timeout
	ended := make(chan error, 1)
	begun := time.Now()

	err := r.request(ctx, r.timeout, func(_ context.Context, reply *primitive.Message, err error) {
		if reply != nil || err != nil {
			select {
			case ended <- err:
			default:
			}
		}
	}, msg)
	if err != nil {
		return out.withQueue(resultOfError(err))
	}
	return out.withQueue(r.awaitReply(ctx, begun, ended))
}

func (r *requestSender) awaitReply(ctx context.Context, begun time.Time, ended <-chan error) driver.Result {
	select {
	case err := <-ended:
		if err == nil {
			return driver.Result{Outcome: driver.Acked, Offset: -1}
		}
		out := resultOfError(err)
		if out.Code == 0 && time.Since(begun) >= r.timeout {
			out.Outcome = driver.Timeout // after the timeout the client replaces any other error
		}
		return out
	case <-time.After(r.timeout):
		return driver.Result{Outcome: driver.NoReply, Offset: -1, Remark: "no reply within the timeout"}
	case <-ctx.Done():
		return brokenResult("the producer was closed")
	}
}

// states maps actions to the client's transaction states.
var states = map[driver.TxAction]primitive.LocalTransactionState{
	driver.TxNone:     primitive.UnkonwnState,
	driver.TxCommit:   primitive.CommitMessageState,
	driver.TxRollback: primitive.RollbackMessageState,
	driver.TxUnknown:  primitive.UnkonwnState,
}

// listener implements the client's transaction listener.
type listener struct {
	cfg     driver.ProducerConfig
	pending sync.Map // half messages that are being sent: *primitive.Message → driver.TxAction
}

// ExecuteLocalTransaction is called by the client when the half message is acknowledged.
func (l *listener) ExecuteLocalTransaction(m *primitive.Message) primitive.LocalTransactionState {
	action, _ := l.pending.Load(m)
	known, _ := action.(driver.TxAction)
	return states[known]
}

// CheckLocalTransaction is called by the client when the broker checks a transaction.
func (l *listener) CheckLocalTransaction(m *primitive.MessageExt) primitive.LocalTransactionState {
	l.cfg.ReportCheck()
	return states[driver.TxActionNamed(m.GetProperty(driver.CheckProperty))]
}

// transactionSender sends half messages.
type transactionSender struct {
	listener *listener
	client   halfClient
}

// halfClient is the part of the client's transaction producer that transactionSender uses.
type halfClient interface {
	SendMessageInTransaction(ctx context.Context, msg *primitive.Message) (*primitive.TransactionSendResult, error)
	Shutdown() error
}

func newTransactionSender(cfg *driver.ProducerConfig, opts ...client.Option) (sender, error) {
	t := &transactionSender{listener: &listener{cfg: *cfg}}
	p, err := client.NewTransactionProducer(t.listener, opts...)
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		return nil, err
	}

	t.client = p
	return t, nil
}

func (t *transactionSender) Shutdown() error { return t.client.Shutdown() }

func (t *transactionSender) fetchRoute(ctx context.Context, topic string) {
	_, _ = t.client.SendMessageInTransaction(ctx, newRouteProbe(topic))
}

// send returns when the half message is acknowledged and its commit or rollback has been sent. The client sends
// that one-way and hides errors; a broker that misses it checks later. If the half message's status is not
// SEND_OK, the client rolls it back.
func (t *transactionSender) send(ctx context.Context, m *driver.Message) (r driver.Result) {
	if m.Transaction == driver.TxNone || m.Request || len(m.Batch) > 0 {
		return unsentResult("the producer was started for transactions only")
	}

	out := outgoingOf(m)
	msg := out.messages[0]
	if m.Check != driver.TxNone {
		msg.WithProperty(driver.CheckProperty, m.Check.Name())
	}

	t.listener.pending.Store(msg, m.Transaction)
	defer t.listener.pending.Delete(msg)
	defer func() { // the client panics on a malformed message id
		if err := recover(); err != nil {
			r = out.withQueue(brokenResult(fmt.Sprintf("the client could not parse the broker's response: %v", err)))
		}
	}()

	res, err := t.client.SendMessageInTransaction(ctx, msg)
	if err != nil {
		return out.withQueue(resultOfError(err))
	}

	r = out.withQueue(resultOf(res.SendResult, nil))
	r.Offset = -1 // the response has the offset of the half message
	return r
}
