package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads/internal/inforce"
)

// An interrupted run waits for an external node to come back, because its topics are there.
func TestInterruptedFault(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	here := l.Addr().String()
	var away atomic.Int32 // responses of the name server that lack the broker

	p := &profiles.Profile{Name: "staging", Kind: profiles.External, NameServers: []string{here}, Nodes: []profiles.NodeSpec{{
		Name: "one", Role: profiles.RoleBroker, Address: here, Commands: map[faults.Action]string{
			faults.Kill: "true", faults.Start: "true",
		},
	}}}

	cluster, err := p.Start(t.Context(), profiles.Options{Admin: fakeNameServer(func() []byte {
		if away.Add(-1) >= 0 {
			return []byte(`{}`)
		}
		return fmt.Appendf(nil, `{"brokerAddrTable":{"broker-a":{"brokerAddrs":{"0":%q}}}}`, here)
	})})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Stop(t.Context()) //nolint:errcheck // it has nothing to undo

	for _, lasts := range []time.Duration{0, time.Hour} {
		away.Store(3)
		effect, err := faultInjector{cluster, true}.Fault(t.Context(), faults.Fault{Action: faults.Kill, Target: "one", For: lasts})
		if err != nil {
			t.Fatal(err)
		}

		interrupted, cancel := context.WithCancel(t.Context())
		cancel()
		_ = effect.Over(interrupted)
		if left := away.Load(); left >= 0 {
			t.Errorf("a fault of %s: the run goes on while %d more responses lack the broker", lasts, left)
		}
	}
}

func TestInMemory(t *testing.T) {
	t.Parallel()
	for filesystem, want := range map[string]string{"ext4": "", "": "", "tmpfs": "/tmp/x, on tmpfs"} {
		if got := warnInMemory(results.Environment{Filesystem: filesystem}, "/tmp/x").Text; !strings.Contains(got, want) ||
			(got == "") != (want == "") {
			t.Errorf("on %q: %q", filesystem, got)
		}
	}
}

// fakeCluster has no processes; its nodes die when the test says so.
type fakeCluster struct {
	profiles.Cluster
	exits chan profiles.Exit
}

func (c fakeCluster) Exits() <-chan profiles.Exit { return c.exits }

func TestExitWatcher(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := fakeCluster{exits: make(chan profiles.Exit, 1)}
		d := watchNodes(ctx, c)
		if got := d.firstExit(exitGrace); got != nil {
			t.Errorf("a death before any: %+v", got)
		}

		c.exits <- profiles.Exit{Node: profiles.Node{Name: "broker-a", Log: "b.log"}, Err: errors.New("killed")}
		exit := d.firstExit(exitGrace)
		if exit == nil || (<-d.forward).Node.Name != "broker-a" {
			t.Fatal("the death was not passed on")
		}

		err := loadStartError(errors.New("connection refused"), exit)
		if want := "broker-a died before the load began (killed): its log is b.log"; err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
		if err := loadStartError(errors.New("x"), nil); err.Error() != "the load could not be started: x" {
			t.Error(err)
		}

		cancel()
		watchNodes(t.Context(), fakeCluster{exits: closedExits()}) // ends, or synctest.Test would say so
	})
}

func closedExits() chan profiles.Exit {
	c := make(chan profiles.Exit)
	close(c)
	return c
}

// fakeNameServer responds to every request with the body that it returns.
type fakeNameServer func() []byte

func (f fakeNameServer) Invoke(context.Context, string, *protocol.Command) (*protocol.Command, error) {
	return &protocol.Command{Body: f()}, nil
}

// The nodes of an external cluster are discovered: brokers through the name server, and controllers through the
// brokers.
func TestDescribeNodes(t *testing.T) {
	t.Parallel()

	target, err := refbroker.Start(t.Context(), refbroker.Config{
		Slaves: 1, Controllers: 1, Broker: map[string]string{"flushDiskType": "SYNC_FLUSH", "messageDelayLevel": "1s 2s 3s"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = target.Stop() }()

	p := &profiles.Profile{Name: "external", Kind: profiles.External, NameServers: []string{target.NameServer()}}
	cluster, err := p.Start(t.Context(), profiles.Options{})
	if err != nil {
		t.Fatal(err)
	}

	a := &run{Job: &Job{Profile: p}, log: slog.New(slog.NewTextHandler(io.Discard, nil))}
	nodes := a.describeNodes(t.Context(), cluster)
	has := map[string]string{
		profiles.RoleNameServer: "kvConfigPath", profiles.RoleBroker: "flushDiskType", profiles.RoleController: "controllerType",
	}
	seen := map[string]int{}
	for _, n := range nodes {
		seen[n.Role]++
		if n.Settings[has[n.Role]] == "" {
			t.Errorf("%s %s did not tell %s: %v", n.Role, n.Name, has[n.Role], n.Settings)
		}
	}

	if len(seen) != 3 || seen[profiles.RoleBroker] != 2 || seen[profiles.RoleController] != 1 {
		t.Errorf("asked %v", seen)
	}
	running := inforce.Cluster{Profile: a.Profile, Written: cluster.Settings(), Nodes: nodes}
	if got := running.RecordedSettings()["flushDiskType"]; got != "SYNC_FLUSH" {
		t.Errorf("the brokers' common setting is %q", got)
	}
	if got := inforce.BrokerSettings(nodes)[0]["messageDelayLevel"]; got != "1s 2s 3s" {
		t.Errorf("the load is told of the delays %q", got)
	}
}
