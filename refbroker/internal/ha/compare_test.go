package ha

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/store"
)

// TestAnotherLog: a slave with another log than its master's copies nothing, even if the
// records have the same boundaries and there are no epochs to compare.
func TestAnotherLog(t *testing.T) {
	t.Parallel()

	for name, id := range map[string]int64{"classic": 0, "auto-switch": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var c controller
			master := c.node(t, replicaOptions{id: id})
			other := start(t, replicaOptions{})
			same := start(t, replicaOptions{})
			if id == 0 {
				master.lead(0)
			} else {
				c.elect(t, 1, master)
			}
			other.lead(0)
			master.put("m", 40)
			other.put("o", 40) // of the same length
			mine := other.st.MaxPhysical()
			other.stop()
			copied := master.st.View(0, 1<<20)
			if err := errors.Join(same.st.BecomeSlave(), same.st.Replicate(0, copied.Bytes)); err != nil {
				t.Fatal(err)
			}
			copied.Release()
			same.stop()

			other = start(t, replicaOptions{id: 2 * id, dir: other.dir})
			if err := other.BecomeSlave(1, ""); err != nil {
				t.Fatal(err)
			}
			rejected := func(when string) {
				t.Helper()

				if err := other.currentFollower().runSession(master.addr); !errors.Is(err, ErrLogMismatch) {
					t.Errorf("%s: %v", when, err)
				}
				if end := other.st.MaxPhysical(); end != mine || len(other.Epochs()) > 0 {
					t.Errorf("%s: the log went from %d to %d, with epochs %v", when, mine, end, other.Epochs())
				}
				if other.Status().Client.Activated {
					t.Errorf("%s: the slave counts as one that copies this log", when)
				}
			}
			rejected("as long")
			master.put("m", 1)
			rejected("longer")

			same = start(t, replicaOptions{id: 3 * id, dir: same.dir})
			same.follow(1, master)
			same.sameAs(master)
		})
	}
}

// TestMasterLostTheEnd: a slave writes nothing from a master that has lost the end of its
// log, neither while the master's log is shorter nor after it has grown again.
func TestMasterLostTheEnd(t *testing.T) {
	t.Parallel()

	master := start(t, replicaOptions{cfg: func(c *Config) { c.HaSendHeartbeatInterval = 20 }})
	slave := start(t, replicaOptions{})
	master.lead(0)
	master.put("m", 10)
	slave.follow(0, master)
	slave.sameAs(master)
	slave.stopFollower()
	slave.lead(0)
	end := slave.put("m", 2)
	if err := slave.BecomeSlave(0, ""); err != nil {
		t.Fatal(err)
	}

	for range 5 { // the master's log becomes longer than the slave's
		if err := slave.currentFollower().runSession(master.addr); !errors.Is(err, ErrLogMismatch) || slave.st.MaxPhysical() != end {
			t.Errorf("master at %d, slave at %d: %v", master.st.MaxPhysical(), end, err)
		}
		master.put("m", 1)
	}
}

// TestMasterHasTheLastFileOnly: a slave goes on copying when all files but the last have expired on
// the master, and less is left than is usually compared.
func TestMasterHasTheLastFileOnly(t *testing.T) {
	t.Parallel()

	master, slave := start(t, replicaOptions{store: func(cfg *store.Config) {
		cfg.CleanResourceInterval = 5
		cfg.FileReservedTime = 0
		cfg.DeleteCommitLogFilesInterval = 1
		cfg.DeleteWhen = "" // otherwise files would expire at 04:00
	}}), start(t, replicaOptions{})

	master.lead(0)
	master.put("m", 2)
	slave.follow(0, master)
	slave.sameAs(master) // from the first file on
	master.put("m", 600)
	slave.sameAs(master)
	slave.stopFollower()
	if err := master.st.Flush(); err != nil { // what is not durable does not expire
		t.Fatal(err)
	}

	master.st.DeleteExpired()
	eventually.True(t, "only the last file is left", func() bool {
		return master.st.MaxPhysical()-master.st.MinPhysical() < testFileSize
	})

	end := master.put("n", 1)
	slave.follow(0, master)
	eventually.True(t, "the next message", func() bool { return slave.st.MaxPhysical() == end })
}

// TestHeartbeatFirst: a Java master that has waited for its slave's report for a while
// sends a heartbeat before the first bytes of the log.
func TestHeartbeatFirst(t *testing.T) {
	t.Parallel()

	master := start(t, replicaOptions{})
	slave := start(t, replicaOptions{})
	master.lead(0)
	master.put("m", 10)
	slave.follow(0, master)
	slave.sameAs(master)
	slave.stopFollower()
	master.put("m", 10)

	addr := badMaster(t, func(conn net.Conn) {
		b := make([]byte, reportSize)
		_, _ = io.ReadFull(conn, b)
		begin := frame{offset: int64(binary.BigEndian.Uint64(b))}
		log := master.st.View(begin.offset, 1<<20)
		defer log.Release()
		piece := frame{offset: begin.offset, size: len(log.Bytes)}
		_, _ = conn.Write(append(piece.appendTo(begin.appendTo(nil, false), false), log.Bytes...))
		_, _ = io.Copy(io.Discard, conn)
	})
	if err := slave.BecomeSlave(0, addr); err != nil {
		t.Fatal(err)
	}

	slave.sameAs(master)
}
