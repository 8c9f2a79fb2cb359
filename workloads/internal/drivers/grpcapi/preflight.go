package grpcapi

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

var _ interface {
	driver.Preflight
	driver.TransactionPreflight
} = (*Proxies)(nil)

// AcceptsTransactions implements driver.TransactionPreflight. It registers no producer for the topic,
// because that is enough to get a check.
func (p *Proxies) AcceptsTransactions(ctx context.Context, topic string) (bool, error) {
	p.detectBareNames(ctx, topic)
	c := p.Producer(topic)
	queues, err := c.Route(ctx, c.Topics[0])

	// A topic without a type can be used only where the proxy checks no types.
	return slices.ContainsFunc(queues, func(q *v2.MessageQueue) bool {
		return slices.Contains(q.AcceptMessageTypes, v2.MessageType_TRANSACTION) ||
			slices.Contains(q.AcceptMessageTypes, v2.MessageType_MESSAGE_TYPE_UNSPECIFIED)
	}), wrapCause(err)
}

// CheckSend implements driver.Preflight. A proxy authorizes a producer when it registers.
func (p *Proxies) CheckSend(ctx context.Context, _, topic string, types []driver.MessageType) error {
	p.detectBareNames(ctx, topic)
	return checkBrokers(ctx, p.Producer(topic), func(s *Session, q *v2.MessageQueue) error {
		for _, t := range types {
			accepted := slices.Contains(q.AcceptMessageTypes, v2.MessageType(v2.MessageType_value[string(t)]))
			if !accepted && s.Settings.GetPublishing().GetValidateMessageType() {
				return i18n.Errorf("%w: the workload sends %s, and the proxy accepts only %v", driver.ErrMessageType, t,
					q.AcceptMessageTypes)
			}
		}
		return nil
	})
}

// CheckReceive implements driver.Preflight. Only a pop shows whether a broker has the group. To take no message, it
// has a malformed filter, which brokers parse after all their other checks.
func (p *Proxies) CheckReceive(ctx context.Context, cfg driver.ConsumerConfig) error {
	p.detectBareNames(ctx, cfg.Topic)
	cfg.TopicCount = 0
	c := p.Consumer(&cfg)
	return checkBrokers(ctx, c, func(s *Session, q *v2.MessageQueue) error {
		if err := checkOrdered(s.Settings, &cfg); err != nil {
			return err
		}

		began := time.Now()
		_, err := s.receive(ctx, q, &v2.FilterExpression{Type: v2.FilterType_SQL, Expression: "(rmqbench"}, 1, "")
		switch code := CodeOf(err); {
		case err == nil && time.Since(began) < driver.PollTime/2: // the proxy sends bornTime 0, and authorization caches the header
			return i18n.Errorf("the broker ends the proxy's polls at once, so no message would arrive. Java's brokers do that " +
				"behind a proxy in cluster mode if they have authorizationEnabled=true: set it on the proxy instead")
		case code == v2.Code_ILLEGAL_INVISIBLE_TIME:
			return i18n.Errorf("%w; change `invisible` of the group", err)
		case code != 0 && causeOf(err) == nil: // the filter, or something that the first real pop will show
			return nil
		}

		return err
	})
}

// checkOrdered returns an error if a member is to consume in order, but the settings that a proxy has returned say
// that its group does not.
func checkOrdered(settings *v2.Settings, cfg *driver.ConsumerConfig) error {
	if cfg.Mode == driver.Orderly && !settings.GetSubscription().GetFifo() {
		return i18n.Errorf("the workload needs an ordered group, but for the proxy this one does not consume in order: "+
			"use a group that was created with mqadmin updateSubGroup -g %s -o true", cfg.Group)
	}
	return nil
}

// detectBareNames finds out whether the cluster knows a topic only without the prefix of its namespace.
func (p *Proxies) detectBareNames(ctx context.Context, topic string) {
	bare, prefixed := strings.CutPrefix(topic, p.Namespace+"%")
	if !prefixed || p.Namespace == "" {
		return
	}

	c := p.Producer(topic)
	if _, err := c.Route(ctx, c.Topics[0]); CodeOf(err) == v2.Code_TOPIC_NOT_FOUND {
		if _, err := c.Route(ctx, p.Resource(bare)); err == nil {
			p.bareNames.Store(true)
		}
	}
}

// checkBrokers calls check for each broker of the client's topic, with a session at the proxy that serves it.
func checkBrokers(ctx context.Context, c *Client, check func(*Session, *v2.MessageQueue) error) error {
	queues, err := c.Route(ctx, c.Topics[0])
	if err != nil {
		return wrapCause(err)
	}

	sameBroker := func(a, b *v2.MessageQueue) bool { return a.Broker.GetName() == b.Broker.GetName() }
	for _, q := range slices.CompactFunc(queues, sameBroker) {
		s, err := c.Open(ctx, c.Address(q), func(*Session, *v2.TelemetryCommand) {})
		if err == nil {
			err = check(s, q)
			_ = s.Leave(ctx) // otherwise the registration expires
		}
		if err != nil {
			return wrapCause(err)
		}
	}

	return nil
}

// wrapCause wraps the cause of an error around it, if that is known.
func wrapCause(err error) error {
	if cause := causeOf(err); cause != nil {
		return i18n.Errorf("%w: %w", cause, err)
	}
	return err
}

// noGroupRemark matches what Java's proxies say about a missing group under other codes: in local mode, and from 5.5 on
// when a client registers.
var noGroupRemark = regexp.MustCompile(`group \[.*\] does not exist|group not found`)

// causeOf returns the error of package driver that a rejection stands for, or nil.
func causeOf(err error) error {
	switch code, text := CodeOf(err), fmt.Sprint(err); {
	case code == v2.Code_TOPIC_NOT_FOUND:
		return driver.ErrNoTopic
	case code == v2.Code_CONSUMER_GROUP_NOT_FOUND, code != 0 && noGroupRemark.MatchString(text):
		return driver.ErrNoGroup
	case code == v2.Code_FORBIDDEN, code == v2.Code_UNAUTHORIZED && strings.Contains(text, "permission"):
		return driver.ErrForbidden
	case code == v2.Code_UNAUTHORIZED:
		return driver.ErrUnauthenticated
	}

	return nil
}

// CheckSendSize returns an error if the settings that a proxy has returned do not allow a send of n bytes.
func CheckSendSize(settings *v2.Settings, n int) error {
	if limit := int(settings.GetPublishing().GetMaxBodySize()); limit > 0 && n > limit {
		return i18n.Errorf("the workload sends up to %d {byte|bytes} at once, but the proxy accepts only %d: make the messages "+
			"smaller, or raise maxMessageSize in the proxy and the brokers", n, limit)
	}
	return nil
}
