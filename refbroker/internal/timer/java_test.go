package timer

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"rmqbench/profiles/javadist"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

var updateGolden = flag.Bool("update", false, "have a Java broker write testdata/java.tar.zst again")

const (
	goldenPort     = 22911
	goldenMessages = 60
)

// javaSettings are those of the Java broker that wrote testdata, and of tests over it.
func javaSettings() Settings {
	s := DefaultSettings()
	s.MappedFileSizeTimerLog = 1040
	s.TimerRollWindowSlot = 100
	return s
}

// writeGolden sends timer messages to a Java broker, most of them due in a minute: some sharing a slot, some to
// be rolled, some deletions, and two that become due while it runs.
func writeGolden(t *testing.T, golden string) {
	dist, err := javadist.Find(t.Context())
	if err != nil {
		t.Fatal(err)
	}

	home := t.TempDir()
	dir := filepath.Join(home, "store")
	conf := filepath.Join(home, "broker.conf")
	text := fmt.Sprintf(
		"brokerName=broker-a\nbrokerIP1=127.0.0.1\nlistenPort=%d\nstorePathRootDir=%s\nmappedFileSizeCommitLog=65536\n"+
			"mappedFileSizeConsumeQueue=1000\nmappedFileSizeTimerLog=1040\ntimerRollWindowSlot=100\nmaxMessageSize=32768\n"+
			"maxHashSlotNum=100\nmaxIndexNum=400\n", goldenPort, dir)
	if err := os.WriteFile(conf, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command(dist.Java, "-Duser.home="+home, "-Xmx256m", "--add-opens=java.base/java.nio=ALL-UNNAMED",
		"--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED", "--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
		"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED", "-cp", dist.Classpath, "org.apache.rocketmq.broker.BrokerStartup", "-c", conf)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dist.Home)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer cmd.Process.Kill() //nolint:errcheck // it is gone by then, when all went well

	sendGolden(t)
	awaitCheck(t, filepath.Join(dir, "config", "timercheck"), goldenMessages)
	if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), ignoreExit(cmd.Wait())); err != nil {
		t.Fatal(err)
	}

	pack(t, golden, dir, "commitlog", "consumequeue", "timerlog", "timerwheel", "checkpoint", "index",
		"config/timercheck", "config/timermetrics")
}

// ignoreExit ignores Java's exit code on SIGTERM.
func ignoreExit(err error) error {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		return nil
	}
	return err
}

func sendGolden(t *testing.T) {
	client := remoting.NewClient(remoting.ClientOptions{Timeout: 5 * time.Second})
	defer client.Close()

	addr := fmt.Sprint("127.0.0.1:", goldenPort)
	base := time.Now().Add(time.Minute).UnixMilli()
	uniq := ""
	for i := range goldenMessages {
		h := &protocol.SendMessageRequestHeader{ProducerGroup: "P", Topic: fmt.Sprint("T", i%3), DefaultTopic: "TBW102",
			DefaultTopicQueueNums: 4,
			BornTimestamp:         time.Now().UnixMilli()}
		at := base + int64(i%7)*1000 + int64(i)
		switch {
		case i%10 == 4:
			at = base + 100_000
		case i%20 == 9:
			h.Topic = fmt.Sprint("T", (i-7)%3)
			at = base + 2000 + int64(i-7)
			h.Properties = string(protocol.AppendProperty(nil, protocol.PropTimerDelUniqKey, h.Topic+"+"+uniq))
		case i >= goldenMessages-2:
			at = time.Now().UnixMilli() + 1500
		}

		id := fmt.Sprintf("7F000001000000000000%012X", i)
		if i%20 == 2 {
			uniq = id
		}

		props := protocol.AppendProperty([]byte(h.Properties), protocol.PropUniqKey, id)
		h.Properties = string(protocol.AppendProperty(props, protocol.PropTimerDeliverMs, fmt.Sprint(at)))
		send(t, client, addr, h, fmt.Sprint("message ", i))
	}
}

// send sends to a broker that may not be up yet.
func send(t *testing.T, client *remoting.Client, addr string, h *protocol.SendMessageRequestHeader, body string) {
	var last any
	for end := time.Now().Add(60 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		resp, err := client.Invoke(context.Background(), addr, &protocol.Command{
			Code: protocol.CodeSendMessageV2, Language: protocol.LanguageGo, Version: protocol.Version, Header: h, Body: []byte(body),
		})
		if err == nil && resp.Status == 0 {
			return
		}

		last = err
		if err == nil {
			last = resp.Remark
		}
	}

	t.Fatalf("not sent: %v", last)
}

func awaitCheck(t *testing.T, path string, offset int64) {
	for end := time.Now().Add(60 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		b, err := os.ReadFile(path)
		if err == nil && len(b) >= checkpointSize && int64(be.Uint64(b[24:])) >= offset &&
			int64(be.Uint64(b)) > time.Now().UnixMilli()-1500 {
			time.Sleep(4 * time.Second) // for the two that come meanwhile, and what else Java writes
			return
		}
	}

	t.Fatal("Java does not take the messages in")
}

// pack archives some paths of a directory.
func pack(t *testing.T, name, dir string, paths ...string) {
	var b bytes.Buffer
	z, _ := zstd.NewWriter(&b, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	w := tar.NewWriter(z)
	for _, p := range paths {
		err := filepath.Walk(filepath.Join(dir, p), func(path string, info os.FileInfo, err error) error {
			if err != nil || info.IsDir() {
				return err
			}

			content, err := os.ReadFile(path)
			if err != nil {
				return err
			}

			rel, _ := filepath.Rel(dir, path)
			if err := w.WriteHeader(&tar.Header{Name: rel, Size: int64(len(content)), Mode: 0o644}); err != nil {
				return err
			}

			_, err = w.Write(content)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	if err := errors.Join(w.Close(), z.Close(), os.WriteFile(name, b.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// unpack extracts an archive into a new directory.
func unpack(t *testing.T, name string) string {
	t.Helper()
	dir := t.TempDir()
	storetest.Unpack(t, name, dir)
	return dir
}

const golden = "testdata/java.tar.zst"

// javaStore opens the store that Java wrote.
func javaStore(t *testing.T, dir string) *store.Store {
	t.Helper()

	cfg := store.DefaultConfig()
	cfg.StorePathRootDir = dir
	cfg.MappedFileSizeCommitLog = 65536
	cfg.MappedFileSizeConsumeQueue = 1000
	cfg.MaxMessageSize = 32768
	cfg.MaxHashSlotNum = 100
	cfg.MaxIndexNum = 400
	s, err := store.Open(cfg, store.Options{Log: testLog(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// TestOurFilesAreJavas enqueues the same messages at the same times as Java's broker did, and compares timer
// log and wheel byte by byte, except for the checksums.
func TestOurFilesAreJavas(t *testing.T) {
	t.Parallel()

	if *updateGolden {
		writeGolden(t, golden)
	}

	theirs := unpack(t, golden)
	ours := unpack(t, golden)
	for _, name := range []string{"timerlog", "timerwheel", "config"} {
		if err := os.RemoveAll(filepath.Join(ours, name)); err != nil {
			t.Fatal(err)
		}
	}

	var times []int64
	logOf(t, theirs, func(_ int64, u unit) bool {
		times = append(times, u.writeTime)
		return true
	})

	if len(times) < goldenMessages {
		t.Fatalf("Java's timer log has %d units", len(times))
	}

	s := javaStore(t, ours)
	set := javaSettings()
	noted := 0
	tm, err := Open(Options{Root: ours, Log: testLog(t), Store: s, Settings: func() *Settings { return &set },
		Now: func() time.Time { return time.UnixMilli(times[min(noted, len(times)-1)]) }})
	if err != nil {
		t.Fatal(err)
	}

	for at := int64(0); at < s.MaxOffset(Topic, 0); at++ {
		phys, size, _, _ := s.ConsumeQueueUnit(Topic, 0, at)
		p := tm.position()
		if err := tm.enqueueMessage(phys, size, p.generation, &pendingAck{}); err != nil {
			t.Fatal(err)
		}
		tm.moveTo(&p, at+1, phys)
		noted++
	}

	if err := tm.Close(); err != nil {
		t.Fatal(err)
	}

	names, _ := filepath.Glob(filepath.Join(theirs, "timerlog", "*"))
	mine, _ := filepath.Glob(filepath.Join(ours, "timerlog", "*"))
	if len(names) < 3 || len(mine) != len(names) {
		t.Errorf("Java's log has %d files, ours %d", len(names), len(mine))
	}

	for _, path := range append(names, filepath.Join(theirs, "timerwheel")) {
		want, err := os.ReadFile(path)
		got, err2 := os.ReadFile(strings.Replace(path, theirs, ours, 1))
		if err := errors.Join(err, err2); err != nil {
			t.Error(err)
		}

		step := unitSize
		if filepath.Base(path) == "timerwheel" {
			step = slotSize
		}

		for end := step; end <= len(got); end += step {
			clear(got[end-4 : end])
		}

		if i := firstDifference(got, want); i >= 0 {
			t.Errorf("%s differs from byte %d on: % x, want % x", filepath.Base(path), i, cutAt(got, i), cutAt(want, i))
		}
	}
}

func firstDifference(a, b []byte) int {
	if bytes.Equal(a, b) { // much faster than to look at each
		return -1
	}

	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return i
		}
	}

	if len(a) != len(b) {
		return min(len(a), len(b))
	}
	return -1
}

func cutAt(b []byte, i int) []byte { return b[i:min(i+8, len(b))] }

// logOf calls f with the units of a store's timer log.
func logOf(t *testing.T, dir string, f func(pos int64, u unit) bool) {
	t.Helper()

	l, err := openLog(vfs.OS, filepath.Join(dir, "timerlog"), 1040)
	if err != nil {
		t.Fatal(err)
	}
	defer l.close()

	if _, err := l.scan(0, f); err != nil {
		t.Fatal(err)
	}
}
