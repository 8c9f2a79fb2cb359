package clientgrpc

import (
	"cmp"
	"context"
	"errors"

	client "github.com/apache/rocketmq-clients/golang/v5"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// producer sends each message on a goroutine of its own, as the client's SendAsync does.
type producer struct {
	*session
	cfg      driver.ProducerConfig
	client   client.Producer
	inFlight grpcapi.InFlight
}

// NewProducer starts a client, which looks up the routes of all topics.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	var topics []string
	for _, name := range cfg.Topics() {
		topics = append(topics, d.Resource(name).Name)
	}

	c, err := client.NewProducer(d.config(""), client.WithTopics(topics...),
		client.WithTransactionChecker(&client.TransactionChecker{Check: checkTransaction}))
	if err != nil {
		return nil, i18n.Errorf("%s: %w", Name, err)
	}

	c.SetRequestTimeout(cmp.Or(cfg.Timeout, driver.DefaultTimeout))
	p := &producer{session: d.newSession(), cfg: cfg, client: c}
	if err := p.start(ctx, c); err != nil {
		return nil, i18n.Errorf("%s: %w", Name, err)
	}
	if err := grpcapi.CheckSendSize(p.settings.Load(), cfg.MaxSend); err != nil {
		return nil, errors.Join(err, p.Close(ctx))
	}

	return p, nil
}

func checkTransaction(m *client.MessageView) client.TransactionResolution {
	switch driver.TxActionNamed(m.GetProperties()[driver.CheckProperty]) {
	case driver.TxCommit:
		return client.COMMIT
	case driver.TxRollback:
		return client.ROLLBACK
	}
	return client.UNKNOWN
}

func (p *producer) Send(m *driver.Message) {
	if !p.inFlight.Begin() {
		p.cfg.Done(m, grpcapi.ResultOf(grpcapi.ErrClosed))
		return
	}
	go func() {
		defer p.inFlight.End()
		p.cfg.Done(m, (&send{producer: p, message: m}).run())
	}()
}

func (p *producer) Close(ctx context.Context) error { return p.close(ctx, p.inFlight.Close) }

func (p *producer) toClientMessage(m *driver.Message) *client.Message {
	out := &client.Message{Topic: p.d.Resource(m.Topic).Name, Body: m.Body}
	if m.Tag != "" {
		out.SetTag(m.Tag)
	}
	if m.Key != "" {
		out.SetKeys(m.Key)
	}

	for _, property := range m.Properties {
		out.AddProperty(property.Name, property.Value)
	}

	switch {
	case m.Transaction != driver.TxNone:
		out.AddProperty(driver.CheckProperty, cmp.Or(m.Check, driver.TxUnknown).Name())
	case m.IsDelayed():
		out.SetDelayTimestamp(m.DeliveryTime(p.cfg.DelayLevels))
	case m.HasPriority:
		_ = out.SetPriority(int32(m.Priority)) // fails only for a message of another type
	case m.Queue >= 0: // the proxy chooses the queue by the message group
		out.SetMessageGroup(m.Key)
	}

	return out
}

// send follows the attempts of one message. Its context carries it, under sendKey, through the client.
type send struct {
	producer *producer
	message  *driver.Message
	attempts int
	last     driver.Result
	unknown  driver.Result // of the last attempt that may have stored the message; zero if there is none
}

type sendKey struct{}

// run returns the result of the last attempt. If that failed and another may have succeeded, the result is unknown.
func (s *send) run() driver.Result {
	ctx := context.WithValue(context.Background(), sendKey{}, s)
	var err error
	if s.message.Transaction == driver.TxNone {
		_, err = s.producer.client.Send(ctx, s.producer.toClientMessage(s.message))
	} else {
		err = s.runTransaction(ctx)
	}

	switch {
	case s.attempts == 0:
		return grpcapi.ResultOf(i18n.Errorf("%w: %w", grpcapi.ErrUnsent, err))
	case err != nil && s.unknown.Outcome.Unknown() && !s.last.Outcome.Unknown():
		s.last.Outcome = s.unknown.Outcome
	}

	return s.last
}

// runTransaction returns the error of the half message. The session reports that of its end, which a check makes up for.
func (s *send) runTransaction(ctx context.Context) error {
	t := s.producer.client.BeginTransaction()
	_, err := s.producer.client.SendWithTransaction(ctx, s.producer.toClientMessage(s.message), t)
	switch {
	case err != nil:
	case s.message.Transaction == driver.TxCommit:
		_ = t.Commit()
	case s.message.Transaction == driver.TxRollback:
		_ = t.RollBack()
	}

	return err
}

// attempt makes one call that sends the message.
func (s *send) attempt(reply response, call func() error) error {
	if s.producer.closed.Err() != nil {
		return grpcapi.ErrClosed
	}

	s.attempts++
	if s.attempts > 1 && s.producer.cfg.Resend != nil {
		s.producer.cfg.Resend(s.message, s.last)
	}

	err := call()
	s.last = grpcapi.ResultOf(grpcapi.Err(reply, err))
	if s.last.Outcome.Unknown() {
		s.unknown = s.last
	}

	return err
}
