package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/closedloop"
)

// requestLoop is a closed loop of requests without a driver, one at a time, on connections of its own.
type requestLoop struct {
	next  func() *protocol.Command                          // nil ends the loop
	count func(resp *protocol.Command) (n int64, err error) // returns the number of messages in the response

	rotate   int                                       // number of connections, which alternate; 0: one
	register func(context.Context, admin.Client) error // prepares each connection, concurrently; may be nil

	client *remoting.Client
	conns  []*remoting.Conn
}

// Run sends each request from the reader that got the previous response.
func (l *requestLoop) Run(m *closedloop.Meter) error {
	var onResponse remoting.Callback
	var began time.Time
	sent, done := 0, make(chan error, 1)
	sendNext := func() {
		cmd := l.next()
		sent, began = sent+1, time.Now()
		if cmd == nil || m.IsEnding() {
			done <- nil
		} else if err := l.conns[sent%len(l.conns)].Go(cmd, time.Minute, onResponse); err != nil {
			done <- err
		}
	}

	onResponse = func(resp *protocol.Command, err error) {
		if err == nil && resp.Status == protocol.RespSystemBusy {
			m.RecordRejection()
		} else if err == nil {
			var n int64
			n, err = l.count(resp)
			m.RecordSuccess(began, n)
		}
		if err != nil {
			done <- err
			return
		}

		sendNext()
	}

	sendNext()
	return <-done
}

func (l *requestLoop) Close() error {
	l.client.Close()
	return nil
}

// connectLoops connects the n loops that newLoop returns for the numbers from 0.
func (t *target) connectLoops(ctx context.Context, n int32, newLoop func(int32) requestLoop) (all closedloop.Load, _ error) {
	for number := range n {
		l := newLoop(number)
		l.client = t.newClient()
		l.conns, all = make([]*remoting.Conn, max(1, l.rotate)), append(all, &l)
		var connecting errgroup.Group
		for i := range l.conns {
			connecting.Go(func() (err error) {
				ctx, cancel := context.WithTimeout(ctx, readyTimeout)
				defer cancel()
				if l.conns[i], err = l.client.Dial(ctx, t.broker.Address); err != nil || l.register == nil {
					return err
				}
				return l.register(ctx, admin.New(l.conns[i].Invoke))
			})
		}

		if err := connecting.Wait(); err != nil {
			return nil, errors.Join(fmt.Errorf("connecting client %d: %w", number, err), all.Close())
		}
	}

	return all, nil
}

// measureLoops connects n loops and measures them; see measureLoad.
func (t *target) measureLoops(
	ctx context.Context, n int32, newLoop func(int32) requestLoop, length time.Duration,
) (sample, error) {
	loops, err := t.connectLoops(ctx, n, newLoop)
	if err != nil {
		return sample{}, err
	}
	return t.measureLoad(ctx, loops, length)
}
