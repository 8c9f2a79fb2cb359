package broker

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// startHanging starts a broker whose commit log writes block from hold.Store(true) until release is closed.
func startHanging(t *testing.T, cfg Config) (p *connectedBroker, hold *atomic.Bool, release chan struct{}) {
	t.Helper()

	hold = new(atomic.Bool)
	release = make(chan struct{})
	b, err := New(cfg, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	b.fs = vfstest.Inject(vfs.OS, func(op vfstest.Op, path string) error {
		if op == vfstest.OpWrite && strings.Contains(path, "commitlog") && hold.Load() {
			<-release
		}
		return nil
	})

	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	p = newConnected(t, b)
	return p, hold, release
}

// TestBusyDisk: requests that arrive while a write hangs are rejected. Earlier ones are
// answered when it ends.
func TestBusyDisk(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.OSPageCacheBusyTimeOutMills = 20
	cfg.BrokerFastFailureEnable = false
	p, hold, release := startHanging(t, cfg)
	p.Send("T", 0, "first", "")
	hold.Store(true)
	hung := make(chan string, 1)
	other := remoting.NewClient(remoting.ClientOptions{Timeout: 2 * time.Minute})
	defer other.Close()

	cmd := &protocol.Command{Code: protocol.CodeSendMessageV2, Header: brokertest.SendHeader("T", 0, ""), Body: []byte("hangs")}
	err := other.Go(p.b.Addr(), cmd, func(resp *protocol.Command, err error) {
		if err != nil || resp.Status != 0 {
			hung <- fmt.Sprint(err, resp)
		}
		close(hung)
	})
	if err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the disk is busy", p.b.store.IsPageCacheBusy)
	if resp := p.TrySend(brokertest.SendHeader("T", 0, ""), "refused"); resp.Status != 2 ||
		resp.Remark != "[REJECTREQUEST]system busy, start flow control for a while" {
		t.Errorf("code %d %q", resp.Status, resp.Remark)
	}

	back := fields("group", "g", "offset", "0", "delayLevel", "0")
	if resp := p.Call(protocol.CodeConsumerSendMsgBack, back, nil); resp.Status != 2 ||
		!strings.HasPrefix(resp.Remark, "[REJECTREQUEST]") {
		t.Errorf("sent back: code %d %q", resp.Status, resp.Remark)
	}

	hold.Store(false)
	close(release)
	if problem := <-hung; problem != "" {
		t.Errorf("the send that hung: %s", problem)
	}

	p.Send("T", 0, "after", "")
	var bodies []string
	for _, m := range p.PullAll("T", 0, 3) {
		bodies = append(bodies, string(m.Body))
	}

	if got := strings.Join(bodies, " "); got != "first hangs after" {
		t.Errorf("stored %s", got)
	}
}

// TestHangingDiskAndConsumers: consumers are served while a message that one has sent back
// cannot be written.
func TestHangingDiskAndConsumers(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.OSPageCacheBusyTimeOutMills = 20
	cfg.ConsumerManageThreads = 1
	p, hold, release := startHanging(t, cfg)
	defer close(release)

	p.Send("T", 0, "m", "")
	hold.Store(true)

	if err := p.Conn.Oneway(p.b.Addr(),
		&protocol.Command{Code: protocol.CodeConsumerSendMsgBack,
			Fields: fields("group", "g", "offset", "0", "delayLevel", "0")}); err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the disk is busy", p.b.store.IsPageCacheBusy)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()

	cmd := &protocol.Command{
		Code: protocol.CodeQueryConsumerOffset, Fields: fields("consumerGroup", "g", "topic", "T", "queueId", "0"),
	}
	if resp, err := p.Conn.Invoke(ctx, p.b.Addr(), cmd); err != nil || resp.Status != protocol.RespSuccess {
		t.Error(resp, err)
	}
}

// TestFlowControl compares the remarks with Java's.
func TestFlowControl(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name   string
		change func(*Config)
		busy   bool
		waited time.Duration
		want   string // up to the time
	}{
		{"at ease", nil, false, 0, ""},
		{"waited a little", nil, false, 100 * time.Millisecond, ""},
		{"waited for long", nil, false, 250 * time.Millisecond,
			"[TIMEOUT_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: 25"},
		{"may wait longer", func(c *Config) { c.WaitTimeMillsInSendQueue = 1000 }, false, 250 * time.Millisecond, ""},
		{"waited for long and nobody sweeps", func(c *Config) { c.BrokerFastFailureEnable = false }, false, 250 * time.Millisecond, ""},
		{"busy", nil, true, 0, "[REJECTREQUEST]system busy, start flow control for a while"},
		{"busy meanwhile", nil, true, 50 * time.Millisecond,
			"[PCBUSY_CLEAN_QUEUE]broker busy, start flow control for a while, period in queue: 5"},
		{"busy meanwhile and nobody sweeps", func(c *Config) { c.BrokerFastFailureEnable = false }, true,
			50 * time.Millisecond, "[REJECTREQUEST]"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			cfg := brokertest.Config(storetest.TempDir(t))
			cfg.OSPageCacheBusyTimeOutMills = 1
			cfg.BrokerFastFailureEnable = true
			if tc.change != nil {
				tc.change(&cfg)
			}

			p, hold, release := startHanging(t, cfg)
			if tc.busy {
				eventually.True(t, "the first message", func() bool {
					return p.TrySend(brokertest.SendHeader("T", 0, ""), "first").Status == protocol.RespSuccess
				})

				hold.Store(true)
				cmd := &protocol.Command{Code: protocol.CodeSendMessageV2, Header: brokertest.SendHeader("T", 0, ""), Body: []byte("hangs")}
				eventually.True(t, "the disk is busy", func() bool { // on a busy machine flow control may reject the first ones
					if err := p.Conn.Oneway(p.b.Addr(), cmd); err != nil {
						t.Fatal(err)
					}
					return p.b.store.IsPageCacheBusy()
				})
			}

			var got string
			eventually.True(t, "a call during which the test does not stall", func() bool {
				began := time.Now()
				got = p.b.writer.FlowControl(&remoting.Request{Conn: &remoting.Conn{}, Arrived: began.Add(-tc.waited)})
				return time.Since(began) < 5*time.Millisecond
			})

			close(release)
			if (tc.want == "" && got != "") || !strings.HasPrefix(got, tc.want) {
				t.Errorf("%q, want %q", got, tc.want)
			}
			if strings.Contains(got, "CLEAN_QUEUE") && !strings.HasSuffix(got, "ms, size of queue: 0") {
				t.Errorf("%q does not end as Java's", got)
			}
		})
	}
}

// TestTransientStorePoolEmpty: with transientStorePoolEnable sends are rejected when no buffer is left.
func TestTransientStorePoolEmpty(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) {
		c.MappedFileSizeCommitLog = 64 << 10
		c.TransientStorePoolEnable = true
		c.TransientStorePoolSize = 3
		c.CommitIntervalCommitLog = 3_600_000
		c.WakeCommitWhenPutMessage = false
	})

	left := func(want string) {
		t.Helper()
		if got := p.runtimeInfo()["remainTransientStoreBufferNumbs"]; got != want {
			t.Errorf("remainTransientStoreBufferNumbs is %s, want %s", got, want)
		}
	}

	left("2") // one is written to
	if got := p.runtimeInfo()["remainHowManyDataToCommit"]; got != "0 B" {
		t.Errorf("remainHowManyDataToCommit is %q of an empty log", got)
	}

	resp := &protocol.Command{}
	for i := 0; i < 200 && resp.Status == 0; i++ {
		resp = p.TrySend(brokertest.SendHeader("T", 0, ""), strings.Repeat("x", 1000))
	}

	left("0")
	if got := p.runtimeInfo()["remainHowManyDataToCommit"]; !strings.HasSuffix(got, " KiB") {
		t.Errorf("remainHowManyDataToCommit is %q", got)
	}
	if resp.Status != 2 || resp.Remark != "[REJECTREQUEST]system busy, start flow control for a while" {
		t.Errorf("code %d %q", resp.Status, resp.Remark)
	}
}

// TestPipelinedSendsShareAWrite: requests that were read together are written to the log together.
func TestPipelinedSendsShareAWrite(t *testing.T) {
	t.Parallel()

	var writes atomic.Int64
	b, err := New(brokertest.Config(storetest.TempDir(t)), brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	b.fs = vfstest.Inject(vfs.OS, func(op vfstest.Op, path string) error {
		if op == vfstest.OpWrite && strings.Contains(path, "commitlog") {
			writes.Add(1)
		}
		return nil
	})

	if err := b.Start(); err != nil {
		t.Fatal(err)
	}

	p := newConnected(t, b)
	p.Send("T", 0, "first", "")

	const n = 10
	var frames []byte
	for i := range n {
		frames, err = protocol.AppendCommand(frames, &protocol.Command{
			Code: protocol.CodeSendMessageV2, Opaque: int32(i), Header: brokertest.SendHeader("T", 0, ""), Body: fmt.Append(nil, "m", i),
		}, protocol.MaxFrame)
		if err != nil {
			t.Fatal(err)
		}
	}

	nc, err := net.Dial("tcp", b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close() //nolint:errcheck // the test is over

	before := writes.Load()
	if _, err := nc.Write(frames); err != nil {
		t.Fatal(err)
	}

	for i, m := range p.PullAll("T", 0, n+1)[1:] {
		if want := fmt.Sprint("m", i); string(m.Body) != want {
			t.Errorf("message %d is %s", i, m.Body)
		}
	}

	if took := writes.Load() - before; took >= n/2 {
		t.Errorf("%d writes for %d messages that came together", took, n)
	}
}
