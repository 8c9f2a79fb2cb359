package session

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/usage"
	"rmqbench/workloads/language"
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

	broker, err := refbroker.Start(t.Context(), refbroker.Config{
		Slaves: 1, Controllers: 1, Broker: map[string]string{"flushDiskType": "SYNC_FLUSH", "messageDelayLevel": "1s 2s 3s"},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = broker.Stop() }()

	p := &profiles.Profile{Name: "external", Kind: profiles.External, NameServers: []string{broker.NameServer()}}
	cluster, err := p.Start(t.Context(), profiles.Options{})
	if err != nil {
		t.Fatal(err)
	}

	cfg := &Config{Profile: p, Log: slog.New(slog.DiscardHandler)}
	nodes := (&Session{cfg: cfg, target: newTarget(cfg), cluster: cluster}).describeNodes(t.Context())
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
	running := inforce.Cluster{Profile: p, Written: cluster.Settings(), Nodes: nodes}
	if got := newTarget(cfg).settingsOf(running).RecordedSettings()["flushDiskType"]; got != "SYNC_FLUSH" {
		t.Errorf("the brokers' common setting is %q", got)
	}
	if got := inforce.BrokerSettings(nodes)[0]["messageDelayLevel"]; got != "1s 2s 3s" {
		t.Errorf("the load is told of the delays %q", got)
	}
}

// rejectingNode returns the address of a node that denies one request, in a response with a version number.
func rejectingNode(t *testing.T, version int32) string {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })

	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		var size uint32
		var request protocol.Command
		_ = binary.Read(conn, binary.BigEndian, &size)
		frame, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
		_ = protocol.DecodeCommand(frame, &request)
		header := fmt.Sprintf(`{"code":16,"flag":1,"language":"JAVA","opaque":%d,"version":%d}`, request.Opaque, version)
		_ = binary.Write(conn, binary.BigEndian, []int32{int32(4 + len(header)), int32(len(header))})
		_, _ = io.WriteString(conn, header)
		_, _ = io.Copy(io.Discard, conn)
	}()
	return l.Addr().String()
}

func TestExternalVersions(t *testing.T) {
	t.Parallel()

	plan, err := language.Load("pop.yaml", language.Options{})
	if err != nil {
		t.Fatal(err)
	}

	in := inspector{client: wire.NewInspector(wire.Access{}), log: slog.New(slog.DiscardHandler)}
	defer in.client.Close()

	for number, want := range map[int32]string{
		0: "", 407: "4.9.7", 477: "5.3.2", 513: "5.5.0", 532: "5.6.0-SNAPSHOT", 615: "6.0.1",
	} {
		nodes := []results.Node{{Name: "b", Role: "broker", Address: rejectingNode(t, number)}}
		queryEach(t.Context(), nodes, in.fetchVersion)
		err := external{&Config{Plan: plan}}.checkVersions(nodes)
		if nodes[0].Version != want || errors.Is(err, usage.Err) != (want == "4.9.7") {
			t.Errorf("version number %d: %q, %v; want %q", number, nodes[0].Version, err, want)
		}
	}
}

// The nodes' data is claimed before they start, in case the run is killed meanwhile. With StartedConfig.Data it
// is a new directory too, and is removed afterwards.
func TestClaimedBeforeStart(t *testing.T) {
	t.Parallel()

	p, err := profiles.Load("go-single")
	if err != nil {
		t.Fatal(err)
	}

	data := t.TempDir()
	nodes := &started{cfg: &Config{
		Plan: &workloads.Plan{}, Profile: p, Dir: t.TempDir(), Note: func(i18n.Message) {},
		Started: StartedConfig{Data: data, Command: []string{"false"}},
	}}
	if _, err := nodes.open(t.Context(), t.Context()); err == nil || nodes.dataLock == nil {
		t.Fatalf("the start ended with %v, its data was locked by %v", err, nodes.dataLock)
	}
	defer nodes.release()

	if left, err := os.ReadDir(data); err != nil || len(left) > 0 || filepath.Dir(nodes.dataLock.Dir()) != data {
		t.Errorf("the data was in %s, and left is %v: %v", nodes.dataLock.Dir(), left, err)
	}
}
