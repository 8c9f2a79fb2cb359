package othersystem

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
)

const (
	// dialTimeout limits the attempt at one address, because a frozen server accepts connections and does not respond.
	dialTimeout = 10 * time.Second
	redialPause = 20 * time.Millisecond
)

// DialSocket opens a TCP connection, with TLS unless config is nil.
func DialSocket(ctx context.Context, address string, config *tls.Config) (net.Conn, error) {
	if config != nil {
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}

// Dial connects to the first of the addresses that accepts, beginning at index first, and returns its index. After an
// error of which driver.IsSetupError is true it tries no others. The context of dial ends when dial returns.
func Dial[C any](
	ctx context.Context, addresses []string, first int, dial func(context.Context, string) (C, error),
) (c C, index int, err error) {
	timeout := dialTimeout
	if deadline, ok := ctx.Deadline(); ok { // a caller with more time shares it out
		timeout = max(timeout, time.Until(deadline)/time.Duration(max(1, len(addresses))))
	}

	var errs []error
	for i := range addresses {
		index = (first + i) % len(addresses)
		attempt, cancel := context.WithTimeout(ctx, timeout)
		c, err = dial(attempt, addresses[index])
		cancel()
		if err == nil {
			return c, index, nil
		}

		errs = append(errs, i18n.Errorf("%s: %w", addresses[index], err))
		if driver.IsSetupError(err) {
			break
		}
	}

	return c, index, errors.Join(errs...)
}

// Link keeps one connection of type C to any of several addresses. It implements driver.Consumer.
type Link[C any] struct {
	Addresses []string
	Dial      func(ctx context.Context, address string) (C, error)
	// Serve uses a connection until it fails or ctx ends, and closes it.
	Serve func(ctx context.Context, c C) error
	// Report gets the errors of Serve and of later dials, except after Close.
	Report func(error)

	ready chan struct{}
	stop  context.CancelFunc
	done  chan error
}

// Open makes the first connection. Until Close, the link then replaces each that fails, beginning at the next address.
func (l *Link[C]) Open(ctx context.Context) error {
	c, index, err := Dial(ctx, l.Addresses, 0, l.Dial)
	if err != nil {
		return err
	}

	ctx, l.stop = context.WithCancel(context.WithoutCancel(ctx))
	l.ready = make(chan struct{})
	l.done = make(chan error, 1)
	close(l.ready)

	go func() {
		defer close(l.done)

		for err = l.Serve(ctx, c); ctx.Err() == nil; {
			l.Report(err)
			time.Sleep(redialPause)
			if c, index, err = Dial(ctx, l.Addresses, index+1, l.Dial); err == nil {
				err = l.Serve(ctx, c)
			}
		}

		if !errors.Is(err, context.Canceled) {
			l.done <- err
		}
	}()
	return nil
}

// Ready is closed once Open has succeeded.
func (l *Link[C]) Ready() <-chan struct{} { return l.ready }

// Close ends the context of Serve, and returns its error. It waits for that at most until ctx ends.
func (l *Link[C]) Close(ctx context.Context) error {
	l.stop()
	select {
	case err := <-l.done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
