package wire

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestAccess connects every kind of client to a target that accepts only TLS, and only
// requests that one user has signed.
func TestAccess(t *testing.T) {
	t.Parallel()

	hush := protocol.NewSecret("hush")
	f := startFakeCluster(t, remoting.ServerOptions{TLS: remoting.TLSEnforcing, Log: slog.New(slog.DiscardHandler)},
		func(s *remoting.Server) {
			s.Guard(func(r *remoting.Request) error {
				if who, _ := r.Fields.Get(protocol.FieldAccessKey); who != "bench" || !r.SignedWith(hush) {
					return errors.New("check signature failed.")
				}
				return nil
			})
		})

	f.addTopic("orders", 1)
	opts := f.options()
	admin := func() *Admin {
		a, err := NewAdmin(opts)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = a.Close() })
		return a
	}
	if err := admin().Ping(t.Context()); !errors.Is(err, remoting.ErrClosed) {
		t.Errorf("without TLS: %v", err)
	}

	opts.Access.TLS = &tls.Config{InsecureSkipVerify: true}

	for _, user := range []*protocol.Credentials{nil, {AccessKey: "bench", SecretKey: "x"}, {AccessKey: "x", SecretKey: "hush"}} {
		opts.Access.Credentials = user
		if err := admin().Ping(t.Context()); !errors.Is(err, driver.ErrUnauthenticated) {
			t.Errorf("%+v: %v", user, err)
		}
	}

	opts.Access.Credentials = &protocol.Credentials{AccessKey: "bench", SecretKey: "hush"}
	if _, err := admin().CreateGroup(t.Context(), driver.GroupConfig{Name: "cg"}); err != nil {
		t.Error(err)
	}
	if _, err := opts.Access.Invoke(t.Context(), f.addr, protocol.NewRequest(protocol.CodeGetBrokerRuntimeInfo, nil)); err != nil {
		t.Error(err)
	}

	d, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	p, done := newProducer(t, d, testTimeout)
	p.Send(&driver.Message{Topic: "orders", Body: []byte("1"), Queue: -1})
	g := p.(driver.BufferedProducer)
	g.Enqueue(&driver.Message{Topic: "orders", Key: "k", Body: []byte("2"), Queue: -1})
	g.Flush()

	for range 2 {
		if o := await(t, done); o.r.Outcome != driver.Acked {
			t.Errorf("result %+v", o.r)
		}
	}

	for _, mode := range []driver.Mode{driver.Push, driver.Orderly} {
		got := make(chan string, 2)
		c, err := d.NewConsumer(t.Context(), driver.ConsumerConfig{
			Group: "cg", Instance: "c", Topic: "orders", Threads: 1, Mode: mode,
			Handle: func(r *driver.Received) error {
				got <- string(r.Body)
				return nil
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		if first := await(t, got); first != "1" {
			t.Errorf("received %q first", first)
		}
		if err := c.Close(context.Background()); err != nil {
			t.Error(err)
		}

		f.mu.Lock()
		clear(f.offsets)
		f.mu.Unlock()
	}
}

// TestAccessErrors distinguishes failed authentication, missing permission and other errors.
func TestAccessErrors(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		response protocol.Command
		want     error
	}{
		{protocol.Command{Status: 16, Remark: "username cannot be null."}, driver.ErrUnauthenticated},
		{protocol.Command{Status: 16, Remark: "User:bench is not found."}, driver.ErrUnauthenticated},
		{protocol.Command{Status: 16, Remark: "User:bench is disabled."}, driver.ErrUnauthenticated},
		{protocol.Command{Status: 16, Remark: "check signature failed."}, driver.ErrUnauthenticated},
		{protocol.Command{Status: 16, Remark: "User:bench has no permission to access Topic:a from 10.0.0.1, no matched policies."},
			driver.ErrForbidden},
		{protocol.Command{Status: 1,
			Remark: "org.apache.rocketmq.acl.common.AclException: Check signature failed for accessKey=bench, …"},
			driver.ErrUnauthenticated},
		{protocol.Command{Status: 1, Remark: "org.apache.rocketmq.acl.common.AclException: No default permission for topic=a, …"},
			driver.ErrForbidden},
		{protocol.Command{Status: 16, Remark: "the broker[10.0.0.1] sending message is forbidden"}, nil},
		{protocol.Command{Status: 17, Remark: "topic[check signature failed] not exist"}, nil},
	} {
		for _, target := range []error{driver.ErrUnauthenticated, driver.ErrForbidden} {
			if err := responseError(&tt.response); errors.Is(err, target) != errors.Is(tt.want, target) || !protocol.IsResponseError(err) {
				t.Errorf("%v is %q: %v", err, target, errors.Is(err, target))
			}
		}
	}
}
