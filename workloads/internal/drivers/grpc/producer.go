package grpc

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/protobuf/proto"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// resolutions has the value in requests of each action that decides a transaction.
var resolutions = map[driver.TxAction]v2.TransactionResolution{
	driver.TxCommit: v2.TransactionResolution_COMMIT, driver.TxRollback: v2.TransactionResolution_ROLLBACK,
}

// producer has a connection of its own to each proxy of its routes.
type producer struct {
	client

	cfg      driver.ProducerConfig
	idPrefix []byte                      // of message IDs, which continue with a counter
	messages atomic.Int64                // counter of message IDs
	sends    atomic.Int64                // counter of the round robin
	settings atomic.Pointer[v2.Settings] // as a proxy returned them
	table    atomic.Pointer[linkTable]
	inFlight sendCounter
}

// linkTable says where messages go. It is immutable.
type linkTable struct {
	all    []*link
	queues [][]*link // for each topic, the link of each queue
}

// link is the connection to a proxy, which is replaced when it has failed.
type link struct {
	addr    string
	headers atomic.Pointer[callHeaders]
	mu      sync.Mutex // held to replace conn
	conn    atomic.Pointer[conn]
}

type callHeaders struct{ send, endTransaction []hpack.HeaderField }

// NewProducer implements driver.Driver.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	p := &producer{cfg: cfg, idPrefix: []byte(rand.Text()[:18])}
	p.client = client{Client: d.Producer(cfg.Topics()...), driver: d, onRoutes: p.setRoutes, onCommand: p.checkTransaction}
	p.table.Store(new(linkTable))
	if err := p.start(ctx, cfg.Stagger); err != nil {
		return nil, err
	}
	if err := grpcapi.CheckSendSize(p.settings.Load(), cfg.MaxSend); err != nil {
		_ = p.close(ctx) // err says what matters
		return nil, err
	}

	for _, l := range p.table.Load().all { // so that the first sends do not wait for their connection
		select {
		case <-l.conn.Load().ready:
		case <-time.After(grpcapi.RequestTimeout):
		case <-ctx.Done():
		}
	}

	return p, nil
}

// setRoutes also renews the signature.
func (p *producer) setRoutes(routes [][]queue) {
	t := &linkTable{all: slices.Clone(p.table.Load().all), queues: make([][]*link, len(routes))}
	for topic, queues := range routes {
		for _, q := range queues {
			i := slices.IndexFunc(t.all, func(l *link) bool { return l.addr == q.addr })
			if i < 0 {
				i = len(t.all)
				t.all = append(t.all, &link{addr: q.addr})
				t.all[i].conn.Store(dial(p.ctx, q.addr, p.driver.TLS, p.cfg.Timeout))
				p.settings.Store(q.session.Settings)
			}
			t.queues[topic] = append(t.queues[topic], t.all[i])
		}
	}

	for _, l := range t.all {
		l.headers.Store(&callHeaders{
			p.headers(l.addr, v2.MessagingService_SendMessage_FullMethodName),
			p.headers(l.addr, v2.MessagingService_EndTransaction_FullMethodName),
		})
	}

	p.table.Store(t)
}

func (p *producer) headers(addr, method string) (fields []hpack.HeaderField) {
	scheme := "http"
	if p.driver.TLS != nil {
		scheme = "https"
	}

	pairs := []string{
		":method", "POST",
		":scheme", scheme,
		":path", method,
		":authority", addr,
		"content-type", "application/grpc",
		"te", "trailers",
		"grpc-timeout", fmt.Sprintf("%dm", min(p.cfg.Timeout.Milliseconds()+1, 99_999_999)),
	}

	for pair := range slices.Chunk(append(pairs, p.Metadata()...), 2) {
		fields = append(fields, hpack.HeaderField{Name: pair[0], Value: pair[1]})
	}

	return fields
}

// Send implements driver.Producer.
func (p *producer) Send(m *driver.Message) {
	p.Enqueue(m)
	p.Flush()
}

// Enqueue implements driver.BufferedProducer.
func (p *producer) Enqueue(m *driver.Message) {
	if !p.inFlight.begin() {
		p.cfg.Done(m, grpcapi.ResultOf(errClosed))
		return
	}

	c := p.callOf(m)
	links := p.table.Load().queues[m.TopicIndex]
	if len(links) == 0 {
		c.finish(errNoProxy)
		return
	}

	n := int64(m.Queue)
	if n < 0 {
		n = p.sends.Add(1)/int64(len(p.Topics)) + int64(p.cfg.Stagger*float64(len(links)))
	}

	c.to = links[n%int64(len(links))]
	c.headers = &c.to.headers.Load().send
	c.encode()
	c.begin()
}

var errNoProxy = i18n.Errorf("%w: no proxy of the topic's route can be reached", grpcapi.ErrUnsent)

// Flush implements driver.BufferedProducer.
func (p *producer) Flush() {
	for _, l := range p.table.Load().all {
		l.conn.Load().flush()
	}
}

// Copies marks the producer as a driver.Copier.
func (p *producer) Copies() {}

// Close implements driver.Producer.
func (p *producer) Close(ctx context.Context) error {
	defer context.AfterFunc(ctx, p.cancel)() // fails the connections
	p.inFlight.close()
	return p.close(ctx)
}

// call is the state of a send. It stays with its message, so that its buffers are reused.
type call struct {
	stream

	producer   *producer
	message    *driver.Message
	to         *link
	compressed []byte
	messageIDs []byte // each is followed by a comma
	ending     bool   // the half message is stored, and the stream ends its transaction
}

func (p *producer) callOf(m *driver.Message) *call {
	c, ok := m.Driver.(*call)
	if !ok || c.message != m { // it belongs to another driver, or m is a copy
		c = &call{message: m}
		c.done = c.complete
		m.Driver = c
	}
	c.producer = p
	c.ending = false
	c.messageIDs = c.messageIDs[:0]
	return c
}

// begin starts the call's stream.
func (c *call) begin() {
	l := c.to
	for {
		conn := l.conn.Load()
		if conn.start(&c.stream) {
			return
		}

		l.mu.Lock()
		if l.conn.Load() == conn {
			l.conn.Store(dial(c.producer.ctx, l.addr, c.producer.driver.TLS, c.producer.cfg.Timeout))
		}
		l.mu.Unlock()
	}
}

// complete handles a response. Those of both methods have their status in the same field.
func (c *call) complete(response []byte, err error) {
	decision, decided := resolutions[c.message.Transaction]
	decided = decided && !c.ending
	if err == nil && !decided && isOK(response) {
		c.finish(nil)
		return
	}

	r := new(v2.SendMessageResponse)
	if err == nil {
		err = proto.Unmarshal(response, r)
	}
	if err = grpcapi.Err(r, err); err != nil || !decided || len(r.Entries) == 0 {
		c.finish(err)
		return
	}

	c.request, err = proto.MarshalOptions{}.MarshalAppend(append(c.request[:0], make([]byte, messagePrefix)...),
		&v2.EndTransactionRequest{
			Topic:         c.producer.Topics[c.message.TopicIndex],
			MessageId:     r.Entries[0].MessageId,
			TransactionId: r.Entries[0].TransactionId,
			Resolution:    decision,
			Source:        v2.TransactionSource_SOURCE_CLIENT,
		})

	c.ending = true
	if err != nil {
		c.finish(err)
		return
	}

	c.headers = &c.to.headers.Load().endTransaction
	l := c.to // only the proxy that stored the half message knows the transaction
	c.begin()
	l.conn.Load().flush()
}

// finish returns the message, with its call, to the engine.
func (c *call) finish(err error) {
	p := c.producer
	r := grpcapi.ResultOf(err)
	r.MessageID = strings.TrimSuffix(unsafe.String(unsafe.SliceData(c.messageIDs), len(c.messageIDs)), ",")
	r.IsUniqueKey = true
	if c.ending && err != nil && !r.Outcome.Unknown() { // a transaction check decides its fate
		r.Outcome = driver.Broken
	}
	if err != nil && r.Outcome != driver.Busy {
		p.requestUpdate()
	}

	p.cfg.Done(c.message, r)
	p.inFlight.end()
}

// checkTransaction responds to a transaction check according to the message's driver.CheckProperty. Without a decision
// there, as in the messages of others, it does not respond.
func (p *producer) checkTransaction(s *grpcapi.Session, command *v2.TelemetryCommand) {
	check := command.GetRecoverOrphanedTransactionCommand()
	if check != nil {
		p.cfg.ReportCheck()
	}

	m := check.GetMessage()
	decision, decided := resolutions[driver.TxActionNamed(m.GetUserProperties()[driver.CheckProperty])]
	if !decided {
		return
	}

	go func() { // a proxy drops checks that are not read at once
		ctx, cancel := p.Context(p.ctx)
		defer cancel()

		p.reportFailure(driver.OpEndTransaction, grpcapi.Err(s.EndTransaction(ctx, &v2.EndTransactionRequest{
			Topic:         p.driver.TopicOf(m.GetTopic()),
			MessageId:     m.GetSystemProperties().GetMessageId(),
			TransactionId: check.TransactionId,
			Resolution:    decision,
			Source:        v2.TransactionSource_SOURCE_SERVER_CHECK,
		})))
	}()
}
