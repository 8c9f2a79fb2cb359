package ha

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/auth"
)

func nodeGate(t *testing.T, secret string, allow bool) *auth.NodeGate {
	t.Helper()

	settings := auth.NodeSettings{
		InnerClient: fmt.Sprintf(`{"accessKey":"node","secretKey":%q}`, secret), AllowUnauthenticatedNodes: allow,
	}
	g, err := auth.NewNodeGate(settings, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	return g
}

// inBothModes runs a test with classic and with auto-switch HA. id returns a replica's id for that mode.
func inBothModes(t *testing.T, test func(t *testing.T, id func(int64) int64)) {
	t.Parallel()
	t.Run("classic", func(t *testing.T) { test(t, func(int64) int64 { return 0 }) })
	t.Run("auto-switch", func(t *testing.T) { test(t, func(id int64) int64 { return id }) })
}

func keepSet([]int64) error { return ErrRejected }

// A stranger gets no byte of the log, cannot acknowledge it, and does not take the place of a slave.
func TestStrangerOnReplicationPort(t *testing.T) {
	inBothModes(t, func(t *testing.T, id func(int64) int64) {
		master := start(t, replicaOptions{id: id(1), gate: nodeGate(t, "secret", false), change: keepSet})
		master.lead(1)

		end := master.put("m", 20)
		for _, offset := range []int64{0, end} {
			var report []byte
			if id(2) != 0 {
				report = be.AppendUint32((&handshakeRequest{id: 2}).encode(), stateTransfer)
			}

			conn := dial(t, master.addr)
			_, _ = conn.Write(be.AppendUint64(report, uint64(offset)))
			_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
			if n, err := io.Copy(io.Discard, conn); n > 0 || os.IsTimeout(err) {
				t.Errorf("the stranger got %d bytes, and then %v", n, err)
			}
		}

		master.mu.Lock()
		if len(master.seenSlaves) > 0 {
			t.Error("the master has counted the stranger's report")
		}
		master.mu.Unlock()

		for range maxLinks {
			dial(t, master.addr) // silent
		}

		slave := start(t, replicaOptions{id: id(2), gate: nodeGate(t, "secret", false)})
		slave.follow(1, master)
		slave.sameAs(master)
	})
}

// With allowUnauthenticatedNodes, either end may be a broker that does not know the handshake.
func TestUnauthenticatedReplicas(t *testing.T) {
	inBothModes(t, func(t *testing.T, id func(int64) int64) {
		lenient := nodeGate(t, "secret", true)
		for _, gates := range [][2]*auth.NodeGate{{lenient, nil}, {nil, lenient}, {lenient, nodeGate(t, "secret", false)}} {
			master := start(t, replicaOptions{id: id(1), gate: gates[0], change: keepSet})
			master.lead(1)
			master.put("m", 20)
			slave := start(t, replicaOptions{id: id(2), gate: gates[1]})
			slave.follow(1, master)
			slave.sameAs(master)
		}
	})
}

// A slave whose settings do not match its master's copies nothing, and its error names the setting.
func TestMismatchedCredentials(t *testing.T) {
	inBothModes(t, func(t *testing.T, id func(int64) int64) {
		strict := nodeGate(t, "secret", false)
		for i, gates := range [][2]*auth.NodeGate{{strict, nil}, {nil, strict}, {strict, nodeGate(t, "other", false)}} {
			master := start(t, replicaOptions{id: id(1), gate: gates[0], change: keepSet})
			master.lead(1)
			master.put("m", 20)
			slave := start(t, replicaOptions{id: id(2), gate: gates[1]})
			err := (&follower{node: slave.Node, ctx: t.Context()}).runSession(master.addr)
			if !strings.Contains(err.Error(), "innerClientAuthenticationCredentials") || slave.st.MaxPhysical() > 0 ||
				errors.Is(err, auth.ErrWrongCredentials) != (i == 2) {
				t.Errorf("case %d: the slave has %d bytes, and the error %v", i, slave.st.MaxPhysical(), err)
			}
		}
	})
}
