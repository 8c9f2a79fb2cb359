//go:build java

package ha

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles/profilestest"
	"rmqbench/refbroker/internal/store/storetest"
)

// oracle is Java's own store with its replication, see HAOracle.java.
type oracle struct {
	t    testing.TB
	dir  string
	addr string
	in   io.WriteCloser
	out  *bufio.Scanner
	logs bytes.Buffer
	cmd  *exec.Cmd
}

const javaHeartbeat = "200" // ms; a Java slave is silent for that long at first

func startJava(t testing.TB, id int64) *oracle {
	t.Helper()

	dist := profilestest.JavaDistribution(t)
	o := &oracle{t: t, dir: storetest.TempDir(t)}
	args := append([]string{"-Xmx256m", "-XX:TieredStopAtLevel=1", "-Duser.home=" + storetest.TempDir(t), "-Dfile.encoding=UTF-8"},
		dist.ModuleFlags()...)
	args = append(args, "-cp", dist.Classpath, "testdata/oracle/HAOracle.java",
		o.dir, fmt.Sprint(id), fmt.Sprint(testFileSize), "5000", javaHeartbeat)
	o.cmd = exec.CommandContext(context.Background(), dist.Java, args...)
	o.cmd.Stderr = &o.logs
	var err error
	if o.in, err = o.cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}

	out, err := o.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}

	o.out = bufio.NewScanner(out)
	if err := o.cmd.Start(); err != nil {
		t.Fatal(err)
	}

	deadline := time.AfterFunc(5*time.Minute, func() { _ = o.cmd.Process.Kill() })
	t.Cleanup(func() {
		o.in.Close()
		_ = o.cmd.Wait()
		deadline.Stop()
	})

	o.addr = "127.0.0.1:" + strings.TrimPrefix(o.line("listens on "), "listens on ")
	return o
}

// line returns the next line with a prefix; Java's logging prints others.
func (o *oracle) line(prefix string) string {
	o.t.Helper()
	for o.out.Scan() {
		if strings.HasPrefix(o.out.Text(), prefix) {
			return o.out.Text()
		}
	}
	o.t.Fatalf("Java ended: %s", o.logs.String())
	return ""
}

func (o *oracle) call(command string, args ...any) string {
	o.t.Helper()
	if _, err := fmt.Fprintln(o.in, append([]any{command}, args...)...); err != nil {
		o.t.Fatalf("Java ended: %v\n%s", err, o.logs.String())
	}
	return o.line("")
}

func (o *oracle) want(response, command string, args ...any) {
	o.t.Helper()
	if got := o.call(command, args...); got != response {
		o.t.Fatalf("Java: %s %v: %s, want %s", command, args, got, response)
	}
}

// sameAs waits until Java and a replica of ours have the same log, with the same number of
// messages in their queues, and compares the files.
func (o *oracle) sameAs(r *replica) {
	o.t.Helper()
	eventually.True(o.t, "both have the same log", func() bool {
		end := fmt.Sprint(r.st.MaxPhysical(), " ", r.st.MaxPhysical())
		return o.call("end") == end && r.st.Stats().Dispatched == r.st.MaxPhysical()
	})

	for queue := range int32(2) {
		eventually.True(o.t, "both see the same messages", func() bool {
			return o.call("queue", queue) == fmt.Sprint(r.st.MaxOffset("T", queue))
		})
	}

	for at := r.st.MinPhysical(); at < r.st.MaxPhysical(); at += testFileSize {
		java, err := os.ReadFile(filepath.Join(o.dir, "commitlog", fmt.Sprintf("%020d", at)))
		if err != nil {
			o.t.Fatal(err)
		}

		v := r.st.View(at, testFileSize)
		if !bytes.Equal(java[:len(v.Bytes)], v.Bytes) {
			o.t.Errorf("the file at %d differs from Java's", at)
		}

		v.Release()
	}
}

func TestJavaMasterClassic(t *testing.T) {
	t.Parallel()

	o := startJava(t, 0)
	r := start(t, replicaOptions{})
	o.want("true", "lead", 0)
	if err := r.BecomeSlave(0, o.addr); err != nil {
		t.Fatal(err)
	}

	o.want("500", "put", 500, 600) // each is acknowledged by this slave
	o.sameAs(r)
	r.stopFollower()
	r.lead(0) // a copy of Java's log can become the master's
	r.put("go", 10)
}

func TestJavaSlaveClassic(t *testing.T) {
	t.Parallel()

	o := startJava(t, 0)
	r := start(t, replicaOptions{cfg: func(c *Config) { c.SlaveTimeout = 30_000 }})
	r.lead(0)
	r.put("go", 100)
	o.want("true", "follow", 0, r.addr)

	w := make(waiter, 1)
	for range 10 {
		r.AwaitAcks(r.put("go", 100), 2, w)
		if got := <-w; got != 0 {
			t.Fatal(got)
		}
	}

	o.sameAs(r)
}

func TestJavaAutoSwitch(t *testing.T) {
	t.Parallel()
	var c controller
	o := startJava(t, 2)
	r := c.node(t, replicaOptions{id: 1, cfg: allAck})

	// Ours leads, then Java's, then ours again. Each old master still writes before it
	// learns that it has been replaced.
	c.elect(t, 1, r)
	r.put("one", 300)
	o.want("true", "follow", 1, r.addr)
	c.waitFor(t, 1, 2)
	r.put("one", 300)
	o.sameAs(r)

	end := r.st.MaxPhysical()
	o.want("true", "set", "2")
	o.want("true", "lead", 2)
	o.want("200", "put", 200, 600)
	r.put("lost", 100)
	if err := r.BecomeSlave(2, o.addr); err != nil {
		t.Fatal(err)
	}
	eventually.True(t, "this slave has Java's log", func() bool {
		return strings.HasPrefix(o.call("end"), fmt.Sprint(r.st.MaxPhysical(), " "))
	})
	o.want("true", "set", "1,2")
	o.want("200", "put", 200, 600)
	o.sameAs(r)
	if got := r.Epochs(); len(got) != 2 || got[1].Start != end {
		t.Errorf("epochs: %v, and the second began at %d", got, end)
	}

	r.stopFollower()
	o.want("0", "put", 1, 600, 100)
	c.elect(t, 3, r)
	r.put("three", 300)
	o.want("true", "follow", 3, r.addr)
	c.waitFor(t, 1, 2)
	o.sameAs(r)
	java, err := os.ReadFile(filepath.Join(o.dir, "epochFileCheckpoint"))
	if err != nil {
		t.Fatal(err)
	}
	if ours, err := os.ReadFile(filepath.Join(r.dir, "epochFileCheckpoint")); err != nil || !slices.Equal(ours, java) {
		t.Errorf("epoch files differ: Java's\n%s\nand ours\n%s%v", java, ours, err)
	}
}

// BenchmarkLagBesideJava measures how long a slave takes to acknowledge a message, one after
// the other: alternately between two stores of ours and between two of Java's.
func BenchmarkLagBesideJava(b *testing.B) {
	const warm, count = 5000, 3000
	javaMaster := startJava(b, 0)
	javaSlave := startJava(b, 0)
	javaMaster.want("true", "lead", 0)
	javaSlave.want("true", "follow", 0, javaMaster.addr)
	javaMaster.call("lag", warm)
	master := benchReplica(b)
	slave := benchReplica(b)
	master.lead(0)
	slave.follow(0, master)

	var ours, javas [2]float64 // median and 99th percentile, µs
	for range b.N {
		took := make([]float64, count)
		w := make(waiter, 1)
		m := message("T", 0, strings.Repeat("x", 1024))
		for i := range took {
			began := time.Now()
			master.AwaitAcks(master.st.Append(m).End, 2, w)
			if got := <-w; got != 0 {
				b.Fatal(got)
			}
			took[i] = float64(time.Since(began).Microseconds())
		}

		slices.Sort(took)
		ours[0], ours[1] = ours[0]+took[count/2], ours[1]+took[count*99/100]
		var p50, p99 float64
		if _, err := fmt.Sscan(javaMaster.call("lag", count), &p50, &p99); err != nil {
			b.Fatal(err)
		}

		javas[0], javas[1] = javas[0]+p50, javas[1]+p99
	}

	n := float64(b.N)
	b.ReportMetric(ours[0]/n, "p50-µs")
	b.ReportMetric(ours[1]/n, "p99-µs")
	b.ReportMetric(javas[0]/n, "java-p50-µs")
	b.ReportMetric(javas[1]/n, "java-p99-µs")
}
