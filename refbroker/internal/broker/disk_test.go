package broker

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// usedFS is a file system whose usage the test sets.
type usedFS struct {
	vfs.FS
	used atomic.Int64 // of 1000
}

func (u *usedFS) Usage(path string) (vfs.Usage, error) {
	if _, err := u.Stat(path); err != nil {
		return vfs.Usage{}, err
	}
	n := u.used.Load()
	return vfs.Usage{Total: 1100, Used: n, Available: 1000 - n}, nil
}

// startUsed starts a broker whose cleaner runs all the time on a disk that the test fills.
func startUsed(t *testing.T) (*connectedBroker, *usedFS) {
	t.Helper()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.CleanResourceInterval = 1
	cfg.FlushIntervalCommitLog = 10
	cfg.MappedFileSizeCommitLog = 64 << 10
	cfg.FileReservedTime = 0
	cfg.DeleteWhen = ""
	cfg.DeleteCommitLogFilesInterval = 0
	cfg.DeleteConsumeQueueFilesInterval = 0
	cfg.MaxMessageSize = 16 << 10
	cfg.MessageIndexEnable = false
	b, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	fsys := &usedFS{FS: vfs.OS}
	fsys.used.Store(500)
	b.fs = fsys
	b.cleanAfter = time.Nanosecond
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	p := newConnected(t, b)
	return p, fsys
}

// TestFullDiskRemark: while the disk is full, the response is code 14 with Java's text and
// the current use of the disk.
func TestFullDiskRemark(t *testing.T) {
	t.Parallel()

	p, fsys := startUsed(t)
	send := func() *protocol.Command { return p.TrySend(brokertest.SendHeader("T", 0, ""), "x") }
	until := func(code protocol.ResponseCode) (resp *protocol.Command) {
		t.Helper()
		eventually.True(t, fmt.Sprint("a send gets the code ", code), func() bool {
			resp = send()
			return resp.Status == code
		})
		return resp
	}

	until(protocol.RespSuccess)
	fsys.used.Store(941)
	remark := until(protocol.RespServiceNotAvailable).Remark
	const before, after = "service not available now. It may be caused by one of the following reasons: the broker's disk is full [",
		"], messages are put to the slave, message store has been shut down, etc."
	if want := before + "CL:  0.95 CQ:  0.95 INDEX: -1.00" + after; remark != want {
		t.Errorf("remark %q, want %q", remark, want)
	}

	// The remark has the current usage, not that of the cleaner's last run.
	if err := os.Mkdir(filepath.Join(p.b.cfg.Get().StorePathRootDir, "index"), 0o755); err != nil {
		t.Fatal(err)
	}
	if remark, want := until(protocol.RespServiceNotAvailable).Remark,
		before+"CL:  0.95 CQ:  0.95 INDEX:  0.95"+after; remark != want {
		t.Errorf("remark %q, want %q", remark, want)
	}

	fsys.used.Store(500)
	until(protocol.RespSuccess)
}

// TestDiskInfo: what mqadmin brokerStatus shows of the disk.
func TestDiskInfo(t *testing.T) {
	t.Parallel()

	p, fsys := startUsed(t)
	fsys.used.Store(1000)
	var table protocol.KVTable
	if err := protocol.Unmarshal(p.MustCall(protocol.CodeGetBrokerRuntimeInfo, nil, nil).Body, &table); err != nil {
		t.Fatal(err)
	}

	for key, want := range map[string]string{
		"commitLogDiskRatio": "1.0", "consumeQueueDiskRatio": "1.0",
		"commitLogDiskRatio_" + p.b.cfg.Get().StorePathRootDir + "/commitlog": "1.0",
		"commitLogDirCapacity": "Total : 1.1 KiB, Free : 100 B.",
	} {
		if got := table.Table[key]; got != want {
			t.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

// TestManualCleanup sends the requests of mqadmin deleteExpiredCommitLog and cleanExpiredCQ.
func TestManualCleanup(t *testing.T) {
	t.Parallel()

	p, _ := startUsed(t)
	p.Send("Old", 0, "x", "")
	idle := protocol.TopicGroup{Topic: "Old", Group: "G"}
	busy := protocol.TopicGroup{Topic: "T", Group: "G"}
	p.b.tables.Offsets.Commit(idle, 0, 1)
	p.b.tables.Offsets.Commit(busy, 0, 7)

	for range 40 {
		p.Send("T", 0, strings.Repeat("x", 8<<10), "")
	}

	p.MustCall(protocol.CodeCleanExpiredConsumeQueue, nil, nil)
	if st := p.b.store.Stats(); st.CommitLogMin != 0 || !slices.Contains(p.b.store.Topics(), "Old") {
		t.Errorf("nobody has asked to delete, the log begins at %d, topics %v", st.CommitLogMin, p.b.store.Topics())
	}

	// The commit log is flushed every 10 ms, and only flushed files are deleted.
	eventually.True(t, "the log is not deleted", func() bool {
		p.MustCall(protocol.CodeDeleteExpiredCommitLog, nil, nil)
		return p.b.store.Stats().CommitLogMin >= 3*64<<10
	})

	p.MustCall(protocol.CodeCleanExpiredConsumeQueue, nil, nil)
	if topics := p.b.store.Topics(); slices.Contains(topics, "Old") || !slices.Contains(topics, "T") {
		t.Errorf("topics %v", topics)
	}

	// The first new message of Old has offset 0.
	if a, b := p.b.tables.Offsets.Query(idle, 0), p.b.tables.Offsets.Query(busy, 0); a != 0 || b != 7 {
		t.Errorf("the group goes on at %d and %d, want 0 and 7", a, b)
	}
}
