package profiles

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/chaos"
	"rmqbench/profiles/target"
)

// serveEcho echoes each line, with two exceptions. For "call ADDRESS" or "try ADDRESS" it calls another node
// and responds with the result. For "write" it responds once a MiB is on its disk.
func serveEcho(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}

		go func() {
			defer conn.Close()

			for s := bufio.NewScanner(conn); s.Scan(); {
				response := s.Text()
				if verb, address, ok := strings.Cut(response, " "); ok && dialTimeouts[verb] > 0 {
					response = "ok"
					if _, err := callWithin(address, "hello", dialTimeouts[verb]); err != nil {
						response = strings.ReplaceAll(err.Error(), "\n", " ")
					}
				}

				if response == "write" {
					if err := writeAndSync(); err != nil {
						response = err.Error()
					}
				}

				fmt.Fprintln(conn, response)
			}
		}()
	}
}

const (
	// failureTimeout is how long to wait for a connection or response that should not come.
	failureTimeout = time.Second
	// successTimeout is how long to wait for one that should.
	successTimeout = time.Minute
)

// dialTimeouts has the time limit for a connection that should succeed ("call") or fail ("try").
var dialTimeouts = map[string]time.Duration{"call": successTimeout, "try": failureTimeout}

// call connects, sends a line and returns the round-trip time.
func call(address, line string) (time.Duration, error) {
	return callWithin(address, line, successTimeout)
}

func callWithin(address, line string, dialBound time.Duration) (time.Duration, error) {
	conn, err := net.DialTimeout("tcp", address, dialBound)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	return roundTrip(conn, line)
}

func roundTrip(conn net.Conn, line string) (time.Duration, error) {
	return roundTripWithin(conn, line, successTimeout)
}

func roundTripWithin(conn net.Conn, line string, bound time.Duration) (time.Duration, error) {
	begin := time.Now()
	fmt.Fprintln(conn, line)
	_ = conn.SetReadDeadline(time.Now().Add(bound))
	got, err := bufio.NewReader(conn).ReadString('\n')
	if err == nil && strings.TrimSpace(got) != line {
		err = errors.New(strings.TrimSpace(got))
	}
	return time.Since(begin), err
}

// requireNetworkFaults skips a test if faults of the network are not possible.
func requireNetworkFaults(t *testing.T) {
	t.Helper()
	if why := chaos.Unsupported(faults.Partition).Text; why != "" {
		t.Skip(why)
	}
}

// startWithRelay starts a target whose links can fail.
func startWithRelay(t *testing.T) Cluster {
	t.Helper()
	requireNetworkFaults(t)
	c, err := start(t, "talk", func(_ *Profile, o *Options) { o.Faults = []faults.Action{faults.Partition} })
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// callBetween makes one node call another, and returns "ok" or the error.
func callBetween(t *testing.T, c Cluster, verb, from, to string) string {
	t.Helper()
	_, err := call(node(c, from).Address, verb+" "+node(c, to).Address)
	if err == nil {
		t.Fatal("the node gave the question back")
	}
	return err.Error()
}

func isTimeout(err error) bool {
	var e net.Error
	return errors.As(err, &e) && e.Timeout()
}

func TestPartition(t *testing.T) {
	t.Parallel()

	c := startWithRelay(t)
	broker := node(c, "broker-a").Address
	if got := callBetween(t, c, "call", "broker-a", "namesrv"); got != "ok" {
		t.Fatalf("before: %s", got)
	}

	old, err := net.Dial("tcp", broker)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()

	begin := time.Now()
	e, err := c.Fault(t.Context(), faults.Fault{Action: faults.Partition, Target: "broker-a", Peers: []string{"namesrv"}})
	if err != nil {
		t.Fatal(err)
	}
	if e.At.Before(begin) || e.At.After(time.Now()) || len(e.Nodes) != 1 || e.Nodes[0].Name != "broker-a" {
		t.Errorf("effect %+v", e)
	}

	for _, ends := range [][2]string{{"broker-a", "namesrv"}, {"namesrv", "broker-a"}} {
		if got := callBetween(t, c, "try", ends[0], ends[1]); !strings.Contains(got, "timeout") {
			t.Errorf("%s → %s: %s", ends[0], ends[1], got)
		}
	}

	if _, err := roundTrip(old, "still there"); err != nil {
		t.Errorf("clients are not cut off: %v", err)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}
	if got := callBetween(t, c, "call", "broker-a", "namesrv"); got != "ok" {
		t.Errorf("healed: %s", got)
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.Partition, Target: "broker-a"}); err != nil {
		t.Fatal(err)
	}
	if _, err := callWithin(broker, "x", failureTimeout); !isTimeout(err) {
		t.Errorf("a new connection: %v", err)
	}
	if _, err := roundTripWithin(old, "x", failureTimeout); !isTimeout(err) {
		t.Errorf("an old connection: %v", err)
	}
	if err := fault(t.Context(), c, faults.Heal, "broker-a", 0); err != nil {
		t.Error(err)
	}
	if _, err := call(broker, "x"); err != nil {
		t.Errorf("healed: %v", err)
	}
}

// A link that is partitioned in one direction still carries data in the other.
func TestOneWay(t *testing.T) {
	t.Parallel()

	c := startWithRelay(t)
	conn, err := net.Dial("tcp", node(c, "broker-a").Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if _, err := roundTrip(conn, "x"); err != nil {
		t.Fatal(err)
	}

	e, err := c.Fault(t.Context(),
		faults.Fault{Action: faults.Partition, Target: "broker-a", Way: faults.Out, Peers: []string{faults.Clients}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := roundTripWithin(conn, "call "+node(c, "namesrv").Address, failureTimeout); !isTimeout(err) {
		t.Errorf("a response arrived: %v", err)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}

	// The request had arrived, so its response comes without another request.
	_ = conn.SetDeadline(time.Now().Add(successTimeout))
	if got, err := bufio.NewReader(conn).ReadString('\n'); got != "ok\n" {
		t.Errorf("after the cut: %q, %v", got, err)
	}
}

// heldUntilHealed checks that a fault delays the response to a line until the fault ends.
func heldUntilHealed(t *testing.T, c Cluster, f faults.Fault, conn net.Conn, line string) {
	t.Helper()

	e, err := c.Fault(t.Context(), f)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := roundTripWithin(conn, line, failureTimeout); !isTimeout(err) {
		t.Errorf("%s: a response arrived, %v", f, err)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}

	_ = conn.SetDeadline(time.Now().Add(successTimeout))
	if got, err := bufio.NewReader(conn).ReadString('\n'); got != line+"\n" {
		t.Errorf("%s is over: %q, %v", f, got, err)
	}
}

func TestDelay(t *testing.T) {
	t.Parallel()

	c := startWithRelay(t)
	conn, err := net.Dial("tcp", node(c, "broker-a").Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	const by = 40 * time.Millisecond
	e, err := c.Fault(t.Context(), faults.Fault{Action: faults.Delay, Target: "broker-a", By: by})
	if err != nil {
		t.Fatal(err)
	}
	if took, err := roundTrip(conn, "x"); err != nil || took < 2*by {
		t.Errorf("there and back took %s, %v", took, err)
	}
	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}
	if !eventuallyFaster(t, conn, "x", by) {
		t.Errorf("healed, and it still takes %s", by)
	}

	heldUntilHealed(t, c, faults.Fault{Action: faults.Delay, Target: "broker-a", By: time.Hour, Way: faults.Out}, conn, "x")
}

// Lost packets are sent again by TCP, which takes 200 ms or more each time.
func TestLoss(t *testing.T) {
	t.Parallel()

	c := startWithRelay(t)
	conn, err := net.Dial("tcp", node(c, "broker-a").Address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	if _, err := c.Fault(t.Context(),
		faults.Fault{Action: faults.Loss, Target: "broker-a", Way: faults.In, Share: 0.3}); err != nil {
		t.Fatal(err)
	}

	slow, all := 0, 0
	for ; (slow == 0 || slow == all) && all < 100; all++ {
		took, err := roundTrip(conn, "x") // several losses in a row double the wait each time
		if err != nil {
			t.Fatal(err)
		}
		if took > 150*time.Millisecond {
			slow++
		}
	}

	if slow == 0 || slow == all {
		t.Errorf("%d of %d requests were slow", slow, all)
	}
}

// A node that is down refuses connections, as without a relay.
func TestDownIsRefused(t *testing.T) {
	t.Parallel()

	c := startWithRelay(t)
	e, err := c.Fault(t.Context(), faults.Fault{Action: faults.Kill, Target: "broker-a"})
	if err != nil {
		t.Fatal(err)
	}

	address := node(c, "broker-a").Address
	for err = nil; !errors.Is(err, syscall.ECONNREFUSED); _, err = call(address, "x") {
		if t.Context().Err() != nil {
			t.Fatal(err)
		}
	}

	if err := e.Undo(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := call(address, "x"); err != nil {
		t.Errorf("started again: %v", err)
	}
}

// If another process takes a port before the node listens on it, the node gets a new
// one, even if the relay notices it and not the node.
func TestLostRaceOfRelay(t *testing.T) {
	t.Parallel()

	requireNetworkFaults(t)
	taken := make(chan net.Listener, 1)
	c, err := start(t, "late", func(_ *Profile, o *Options) {
		o.Faults = []faults.Action{faults.Partition}
		go func() {
			port := ""
			for ; port == "" && t.Context().Err() == nil; time.Sleep(100 * time.Microsecond) {
				port = readProperties(filepath.Join(o.Dir, "broker-a.conf"))["listenPort"]
			}

			l, err := net.Listen("tcp", net.JoinHostPort(target.Loopback, port))
			if err != nil {
				t.Error(err)
			}

			taken <- l
			firstTime(o.Data, "taken")
		}()
	})
	if err != nil {
		t.Fatal(err)
	}

	l := <-taken
	defer l.Close()

	if address := node(c, "broker-a").Address; address == l.Addr().String() {
		t.Errorf("the broker and somebody else are at %s", address)
	}
}

func TestNotPrepared(t *testing.T) {
	t.Parallel()
	c, err := start(t, "node", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.Partition, Target: "broker-a"}); !errors.Is(err, errNoRelay) {
		t.Error(err)
	}
}
