package grpcapi

import (
	"sync"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/internal/i18n"
)

// ErrClosed is the error of a send to a producer that is closed.
var ErrClosed = i18n.Errorf("%w: the producer is closed", ErrUnsent)

// InFlight counts the sends of a producer, so that closing can wait for them.
type InFlight struct {
	mu     sync.RWMutex // held for writing to set closed
	closed bool
	sends  sync.WaitGroup
}

// Begin counts a send until End is called. It returns false, and does nothing, once Close has been called.
func (f *InFlight) Begin() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if !f.closed {
		f.sends.Add(1)
	}
	return !f.closed
}

// End ends a send.
func (f *InFlight) End() { f.sends.Done() }

// Close refuses further sends, and waits for those that have begun.
func (f *InFlight) Close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.sends.Wait()
}

// CheckSendSize returns an error if the settings that a proxy has returned do not allow a send of n bytes.
func CheckSendSize(settings *v2.Settings, n int) error {
	if limit := int(settings.GetPublishing().GetMaxBodySize()); limit > 0 && n > limit {
		return i18n.Errorf("the workload sends up to %d bytes at once, but the proxy accepts only %d: make the messages "+
			"smaller, or raise maxMessageSize in the proxy and the brokers", n, limit)
	}
	return nil
}
