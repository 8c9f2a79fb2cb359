package profiles

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/refbroker/protocol"
)

// diskUse simulates two masters and their disk usage. One of them belongs to another cluster.
type diskUse struct {
	ours, theirs float64
	failure      error // of the requests for statistics
}

func (d *diskUse) respond(address string, request *protocol.Command) (protocol.Header, []byte, error) {
	if request.Code == protocol.CodeGetBrokerClusterInfo {
		return nil, []byte(`{"brokerAddrTable":{
			"broker-a":{"cluster":"C","brokerAddrs":{"0":"a:1","1":"a:2"}},
			"broker-x":{"cluster":"X","brokerAddrs":{"0":"x:1"}}}}`), nil
	}

	share, known := map[string]float64{"a:1": d.ours, "x:1": d.theirs}[address]
	if !known {
		return nil, nil, fmt.Errorf("%s is no master", address)
	}

	return nil, fmt.Appendf(nil, `{"table":{"commitLogDiskRatio":"0.1","consumeQueueDiskRatio":"%g",
		"commitLogDirCapacity":"Total : 100,0 GiB, Free : 90,0 GiB."}}`, share), d.failure
}

// TestExternalDiskLimit checks that a load neither starts nor continues while the disk of a master is too full.
func TestExternalDiskLimit(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	p := &Profile{Name: "staging", Kind: External, NameServers: []string{l.Addr().String()}, Cluster: "C"}
	use := &diskUse{ours: 0.81, theirs: 0.99}
	start := func() (Cluster, error) { return p.Start(t.Context(), Options{Admin: fakeAdmin(use.respond)}) }
	if _, err := start(); err == nil || !strings.Contains(err.Error(), "the disk of broker-a is 81% full, and the limit is 80%") {
		t.Errorf("a start at 81%%: %v", err)
	}
	if err := p.SetMaxDisk("90%"); err != nil {
		t.Fatal(err)
	}

	c, err := start()
	if err != nil {
		t.Fatal(err)
	}

	// One percent is 1 GiB, which takes a second to fill.
	for used, want := range map[float64]time.Duration{0.9: 2 * time.Second, 0.75: 15 * time.Second, 0.2: time.Minute} {
		use.ours = used
		if got, err := c.CheckDisks(t.Context()); err != nil || got.Next.Round(time.Millisecond) != want || got.Unknown != nil {
			t.Errorf("at %v: the next check is after %v, want %v (%v)", used, got, want, err)
		}
	}

	// A disk that cannot be seen is not an empty one.
	use.failure = errors.New("no permission")
	if got, err := c.CheckDisks(t.Context()); err != nil || len(got.Unknown) != 1 || got.Unknown[0].Broker != "broker-a" {
		t.Errorf("without statistics: %+v, %v", got, err)
	}

	use.failure = nil
	use.ours = 0.91
	if _, err := c.CheckDisks(t.Context()); err == nil {
		t.Error("a load goes on beyond the limit")
	}
}

// TestCommands checks that a fault injected by a command is undone: after its duration, if the command failed,
// and if the run ends first. Commands run in their own session, so none can wait for a password.
func TestCommands(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	log := filepath.Join(t.TempDir(), "log")
	p, err := parse("p.yaml", fmt.Appendf(nil, `
name: staging
kind: external
namesrv: ["%[1]s"]
nodes:
  - name: one
    role: broker
    address: "%[1]s"
    kill: echo kill >>%[2]s; test ! -d /proc || cut -d' ' -f6 /proc/$$/stat | grep -qx $$
    start: echo start >>%[2]s
    freeze: echo freeze >>%[2]s; echo no such host; exit 3
    thaw: echo thaw >>%[2]s
`, l.Addr(), log))
	if err != nil {
		t.Fatal(err)
	}

	c, err := p.Start(t.Context(), Options{Admin: fakeAdmin(func(string, *protocol.Command) (protocol.Header, []byte, error) {
		return nil, fmt.Appendf(nil, `{"brokerAddrTable":{"broker-a":{"brokerAddrs":{"0":"%s"}}}}`, l.Addr()), nil
	})})
	if err != nil {
		t.Fatal(err)
	}
	if err := fault(t.Context(), c, faults.Kill, "master of broker-a", time.Millisecond); err != nil {
		t.Error(err)
	}

	err = fault(t.Context(), c, faults.Freeze, "one", time.Millisecond)
	if want := "freeze one: the command freeze of one failed: exit status 3: no such host"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %q", err, want)
	}
	if err := fault(t.Context(), c, faults.Stop, "one", 0); err == nil || !strings.Contains(err.Error(), "no command for it") {
		t.Errorf("a stop: %v", err)
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.Kill, Target: "one", For: time.Hour}); err != nil {
		t.Fatal(err)
	}
	if err := fault(t.Context(), c, faults.Kill, "one", 0); err == nil || !strings.Contains(err.Error(), "is not over yet") {
		t.Errorf("two at once: %v", err)
	}
	if err := c.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	if err := fault(t.Context(), c, faults.Kill, "one", 0); !errors.Is(err, errStopped) {
		t.Errorf("after the run: %v", err)
	}
	if text, _ := os.ReadFile(log); strings.Join(strings.Fields(string(text)), " ") != "kill start freeze thaw kill start" {
		t.Errorf("what was done: %s", text)
	}
}

// TestNodesComeBack: the end of a run waits until the name servers know a node again, because the next
// run looks for it there. A user who interrupts twice does not wait.
func TestNodesComeBack(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	here := l.Addr().String()
	hurried, cancel := context.WithCancel(t.Context())
	cancel()

	for unknown, ctx := range map[int32]context.Context{3: t.Context(), math.MaxInt32: hurried} {
		var left atomic.Int32 // responses that still lack the broker
		p := &Profile{Name: "staging", Kind: External, NameServers: []string{here}, Nodes: []NodeSpec{{
			Name: "one", Role: RoleBroker, Address: here, Commands: map[faults.Action]string{faults.Kill: "true", faults.Start: "true"},
		}}}
		c, err := p.Start(t.Context(), Options{Admin: fakeAdmin(func(string, *protocol.Command) (protocol.Header, []byte, error) {
			if left.Add(-1) >= 0 {
				return nil, []byte(`{}`), nil
			}
			return nil, fmt.Appendf(nil, `{"brokerAddrTable":{"broker-a":{"brokerAddrs":{"0":%q}}}}`, here), nil
		})})
		if err == nil {
			_, err = c.Fault(t.Context(), faults.Fault{Action: faults.Kill, Target: "one", For: time.Hour})
		}
		if err != nil {
			t.Fatal(err)
		}

		left.Store(unknown)
		if err := c.Stop(ctx); err != nil || (left.Load() >= 0 && ctx.Err() == nil) {
			t.Errorf("stopped while %d more responses lack the broker: %v", left.Load(), err)
		}
	}
}
