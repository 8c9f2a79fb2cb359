package proxy

import (
	"context"
	"net"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// settingsFor returns the settings that apply to a client, from those that it has sent.
func (p *Proxy) settingsFor(ctx context.Context, sent *v2.Settings) (*v2.Settings, error) {
	s := proto.CloneOf(sent)
	if s.GetPublishing() != nil {
		p.setProducer(s)
	} else if err := p.setConsumer(ctx, s); err != nil {
		return nil, err
	}
	s.Metric = &v2.Metric{}
	switch p.config.MetricCollectorMode {
	case "on":
		s.Metric = &v2.Metric{On: true, Endpoints: endpointsOf(p.config.MetricCollectorAddress)}
	case "proxy":
		s.Metric = &v2.Metric{On: true, Endpoints: s.GetAccessPoint()}
	}
	return s, nil
}

func (p *Proxy) setProducer(s *v2.Settings) {
	s.BackoffPolicy = &v2.RetryPolicy{MaxAttempts: p.config.ProducerMaxAttempts, Strategy: exponential(
		ms(p.config.ProducerBackoffInitial), ms(p.config.ProducerBackoffMax), float32(p.config.ProducerBackoffMultiplier))}
	s.GetPublishing().ValidateMessageType = p.config.EnableTopicMessageTypeCheck
	s.GetPublishing().MaxBodySize = int32(p.config.MaxMessageSize)
}

func (p *Proxy) setConsumer(ctx context.Context, s *v2.Settings) error {
	sub := s.GetSubscription()
	group, err := p.group(ctx, sub.GetGroup().GetName())
	if err != nil {
		return err
	}
	sub.Fifo, sub.ReceiveBatchSize = &group.ConsumeMessageOrderly, &p.config.ConsumerBatchSize
	sub.LongPollingTimeout = durationpb.New(ms(p.config.ConsumerMaxPolling))
	s.BackoffPolicy = &v2.RetryPolicy{MaxAttempts: protocol.Increment(group.RetryMaxTimes)}
	if e := exponentialOf(&group.GroupRetryPolicy); e != nil {
		s.BackoffPolicy.Strategy = exponential(ms(e.Initial), ms(e.Max), float32(e.Multiplier))
		return nil
	}
	delays := &v2.CustomizedBackoff{}
	for _, d := range delaysOf(&group.GroupRetryPolicy) {
		delays.Next = append(delays.Next, durationpb.New(d))
	}
	s.BackoffPolicy.Strategy = &v2.RetryPolicy_CustomizedBackoff{CustomizedBackoff: delays}
	return nil
}

func exponential(initial, longest time.Duration, multiplier float32) *v2.RetryPolicy_ExponentialBackoff {
	return &v2.RetryPolicy_ExponentialBackoff{ExponentialBackoff: &v2.ExponentialBackoff{
		Initial: durationpb.New(initial), Max: durationpb.New(longest), Multiplier: multiplier,
	}}
}

// endpointsOf describes an address, host:port.
func endpointsOf(addr string) *v2.Endpoints {
	host, port, err := net.SplitHostPort(addr)
	number, bad := strconv.ParseUint(port, 10, 16)
	if err != nil || bad != nil {
		return nil
	}
	return &v2.Endpoints{Scheme: schemeOf(host), Addresses: []*v2.Address{{Host: host, Port: int32(number)}}}
}

func schemeOf(host string) v2.AddressScheme {
	ip := net.ParseIP(host)
	switch {
	case ip == nil:
		return v2.AddressScheme_DOMAIN_NAME
	case ip.To4() == nil:
		return v2.AddressScheme_IPv6
	}
	return v2.AddressScheme_IPv4
}
