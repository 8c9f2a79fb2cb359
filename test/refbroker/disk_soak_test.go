//go:build soak && java

package refbroker_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// TestSoakFullDisk fills a small disk under a Java and a Go broker. Both reject messages with the same remark
// once they have checked the disk, a minute after the start, and accept messages again when there is space.
func TestSoakFullDisk(t *testing.T) {
	const env = "RMQBENCH_SMALL_DISK"
	if os.Getenv(env) == "" {
		if err := exec.Command("unshare", "-rm", "mount", "-t", "tmpfs", "tmpfs", t.TempDir()).Run(); err != nil {
			t.Skipf("no file system of its own can be mounted here (unshare -rm): %v", err)
		}

		cmd := exec.Command("unshare", "-rm", os.Args[0], "-test.run", "^"+t.Name()+"$", "-test.v")
		cmd.Env = append(os.Environ(), env+"=1")
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		if err != nil {
			t.Fatal(err)
		}

		return
	}

	remarks := map[bool]string{}
	for _, java := range []bool{true, false} {
		f := newStoreDir(t,
			map[string]string{"cleanFileForciblyEnable": "false", "cleanResourceInterval": "500", "timerWheelEnable": "false"})
		if err := os.MkdirAll(f.dir, 0o755); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", f.dir).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		t.Cleanup(func() {
			if out, err := exec.Command("umount", "-l", f.dir).CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})

		n := f.start(java)
		if resp := n.sendOnce("x"); resp.Status != protocol.RespSuccess {
			t.Fatalf("%s: code %d, %s", n, resp.Status, resp.Remark)
		}

		ballast := filepath.Join(f.dir, "ballast")
		if err := os.WriteFile(ballast, make([]byte, 15<<20), 0o644); err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		remarks[java] = n.until(protocol.RespServiceNotAvailable).Remark
		t.Logf("%s after %s: %s", n, time.Since(began).Round(time.Second), remarks[java])
		if err := os.Remove(ballast); err != nil {
			t.Fatal(err)
		}

		n.until(protocol.RespSuccess)
		n.stop(false)
	}

	// The two have not written the same number of bytes.
	percent := regexp.MustCompile(`0\.9\d`)
	for java, remark := range remarks {
		remarks[java] = percent.ReplaceAllString(remark, "0.9x")
	}

	if remarks[true] != remarks[false] || !strings.Contains(remarks[false], "[CL:  0.9x CQ:  0.9x INDEX:  0.9x]") {
		t.Errorf("Java says %q, Go says %q", remarks[true], remarks[false])
	}
}

// until sends until the response has the given code.
func (n *node) until(code protocol.ResponseCode) (resp *protocol.Command) {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		resp = n.sendOnce("x")
		return harness.Expect(resp.Status == code, "%s: code %d, %s", n, resp.Status, resp.Remark)
	})
	return resp
}

// sendOnce sends a message and returns the response, whatever its code.
func (n *node) sendOnce(body string) *protocol.Command {
	n.t.Helper()
	resp, err := n.call(&protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte(body),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "P", Topic: "Orders", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
		}})
	if err != nil {
		n.t.Fatal(err)
	}

	return resp
}
