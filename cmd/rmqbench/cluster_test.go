package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/profiles"
	"rmqbench/profiles/daemon"
	"rmqbench/profiles/faults"
)

// Files in the directory of a cluster.
const (
	upFile      = "cluster.json"
	clusterLock = "cluster.lock"
)

// serveCluster runs `cluster up --foreground` in this process until the test ends or it
// gets a signal. It returns when the cluster is up.
func serveCluster(t *testing.T, dir string) (signals chan<- os.Signal, ended <-chan int) {
	t.Helper()

	events := make(chan os.Signal, 1)
	over := make(chan struct{})
	code := make(chan int, 1)
	output := &lines{seen: make(chan string, 1000)}
	s := &state{
		args:   []string{"cluster", "up", "go-single", "--foreground", "--dir", dir},
		getenv: func(string) string { return "" }, stdout: output, stderr: output,
		signals: func() (<-chan os.Signal, func()) { return events, func() {} },
		exit:    func(int) { t.Error("the process was ended under its commands") },
	}

	go func() {
		code <- s.main(t.Context())
		close(over)
	}()
	t.Cleanup(func() {
		select {
		case events <- os.Interrupt:
		default:
		}
		<-over
	})

	for {
		select {
		case line := <-output.seen:
			if strings.Contains(line, "is up at") {
				return events, code
			}
		case <-over:
			t.Fatal("it ended before the cluster was up")
		}
	}
}

// lines is a writer that sends each complete line to a channel.
type lines struct {
	mu   sync.Mutex
	part bytes.Buffer
	seen chan string
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.part.Write(b)
	for bytes.IndexByte(l.part.Bytes(), '\n') >= 0 {
		line, _ := l.part.ReadString('\n')
		l.seen <- line
	}
	return len(b), nil
}

func clusterStatusOf(t *testing.T, dir string) (status daemon.Status, broker daemon.NodeStatus) {
	t.Helper()
	out, errs, code := execute(t, "cluster", "status", "--json", "--dir", dir)
	if err := json.Unmarshal([]byte(out), &status); err != nil || code != 0 || len(status.Nodes) != 2 {
		t.Fatalf("exit code %d, %v: %s%s", code, err, out, errs)
	}
	return status, status.Nodes[1]
}

func TestCluster(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	target := &profiles.Profile{Kind: profiles.Go}

	_, ended := serveCluster(t, dir)
	_, broker := clusterStatusOf(t, dir)
	for began := time.Now(); broker.Lag == nil && time.Since(began) < time.Minute; { // the query of a node may time out
		_, broker = clusterStatusOf(t, dir)
	}

	if broker.Role != "master of broker-a" || broker.PID == 0 || broker.Lag == nil || *broker.Lag != 0 {
		t.Errorf("%+v", broker)
	}

	for _, tt := range []struct {
		args           string
		code           int
		stdout, stderr string
	}{
		{"status", 0, "broker-a  go    master of broker-a", ""},
		{"fault kill any master --for 1ms --wait", 0, "kill any master: broker-a at ", ""},
		{"fault freeze broker-a", 0, "freeze broker-a: broker-a at ", ""},
		{"status", 0, "fault: freeze broker-a, since ", ""},
		{"fault thaw", 0, "thaw: broker-a at ", ""},
		{"fault thaw", 1, "", "there is no fault to end"},
		{"fault kill broker-b", 2, "", "did you mean broker-a?"},
		{"fault fullDisk broker-a", 1, "", "was not prepared for this"},
		{"up go-single", 2, "", "a cluster is up in " + dir + " already (go-single)"},
		{"fault restart broker-a --json", 0, `"action":"restart"`, ""},
		{"down", 0, "", "The cluster has stopped."},
		{"down", 2, "", "no cluster is up"},
	} {
		if strings.Contains(tt.args, "fullDisk") && !target.Unsupported("fullDisk").IsZero() {
			continue // it is rejected earlier, as unsupported
		}

		stdout, stderr, code := execute(t, append(strings.Fields("cluster "+tt.args), "--dir", dir)...)
		queriesNode := tt.args == "status" || strings.Contains(tt.args, "any master") // queries a node, which may time out
		for began := time.Now(); queriesNode && !strings.Contains(stdout, tt.stdout) && time.Since(began) < time.Minute; {
			stdout, stderr, code = execute(t, append(strings.Fields("cluster "+tt.args), "--dir", dir)...)
		}

		if code != tt.code || !strings.Contains(stdout, tt.stdout) || !strings.Contains(stderr, tt.stderr) {
			t.Errorf("%s: exit code %d\nstdout: %s\nstderr: %s", tt.args, code, stdout, stderr)
		}
		if tt.args != "down" {
			continue
		}

		if lock, err := daemon.Lock(t.Context(), dir); err != nil {
			t.Errorf("it is down, and there is no room for the next one: %v", err)
		} else {
			lock.Close()
		}
	}

	if code := <-ended; code != 0 {
		t.Errorf("the holder ended with code %d", code)
	}
	if _, err := os.Stat(filepath.Join(dir, "data")); !os.IsNotExist(err) {
		t.Errorf("data was left: %v", err)
	}
}

// Ctrl-C ends a cluster in the foreground, with all its processes.
func TestClusterInterrupted(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	signals, ended := serveCluster(t, dir)
	status, _ := clusterStatusOf(t, dir)
	signals <- os.Interrupt
	if code := <-ended; code != 0 {
		t.Errorf("exit code %d", code)
	}

	for _, n := range status.Nodes {
		if syscall.Kill(n.PID, 0) == nil {
			t.Errorf("%s (%d) still runs", n.Name, n.PID)
		}
	}
}

// A background cluster does not keep the files of the caller of `cluster up` open.
func TestBackground(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()

	cmd := exec.Command(os.Args[0], "cluster", "up", "go-single", "--links=false", "--dir", dir)
	cmd.ExtraFiles = []*os.File{writer}
	out, err := cmd.CombinedOutput()
	writer.Close()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	_ = reader.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := reader.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("somebody still has the file: %v", err)
	}
	if _, stderr, code := execute(t, "cluster", "down", "--dir", dir); code != 0 {
		t.Errorf("exit code %d: %s", code, stderr)
	}
}

func TestClusterUsageErrors(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, upFile), []byte(`{"pid":1,"control":"127.0.0.1:1"}`), 0o600); err != nil {
		t.Fatal(err)
	}

	busy := t.TempDir()
	lock, err := daemon.Lock(t.Context(), busy)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()

	for args, want := range map[string]string{
		"up go-single --dir " + busy:              "a cluster is starting or stopping in " + busy,
		"up go-single --foreground --dir " + busy: "a cluster is starting or stopping in " + busy,
		"up":                                         "want PROFILE",
		"up nope":                                    "there is no profile",
		"up external":                                "an external cluster is up already",
		"up go-single --set client.acks=1":           "--set client.acks: this is a setting of the clients",
		"up go-single --set protocol=grpc":           "--set protocol: this is a setting of the clients",
		"up go-single --set seed=1":                  "--set seed: a cluster accepts only broker.KEY",
		"up go-single --set replicas=2":              "need controllers or DLedger",
		"up go-single --set secretKey=x":             "--set secretKey: all users could read it in the process list",
		"status x":                                   `takes no argument, found "x"`,
		"fault":                                      "name an action",
		"fault kill":                                 "kill needs a node",
		"fault loss broker-a --share 5":              "--share 5: want a percentage",
		"fault loss broker-a --share 200%":           "up to 100%",
		"fault freeze broker-a --wait":               "--wait would wait forever",
		"fault delay broker-a --by soon":             "--by soon: want a time such as 30s",
		"fault delay broker-a":                       "delay needs --by, for example --by 50ms",
		"fault partition broker-a --from any master": "--from any: put the words of a role in quotes",
		"fault thaw --for 5s":                        "thaw ends faults and takes no duration",
		"fault loss broker-a":                        "loss needs --share, for example --share 5%",
		"fault kill broker-a --dir " + dir:           "its rmqbench process (1) has exited",
		"fault partition slave of broker-a --from controller --dir " + dir: "process (1) has exited", // a node may have that name
		"status --dir " + filepath.Join(dir, "x"):                          "no cluster is up",
		"down": "there is no HOME to keep the cluster's state in",
	} {
		stdout, stderr, code := execute(t, strings.Fields("cluster "+args)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d\nstdout: %s\nstderr: %s", args, code, stdout, stderr)
		}
	}
}

// Every fault command in the help and the documentation parses as written.
func TestFaultExamples(t *testing.T) {
	t.Parallel()

	page, err := os.ReadFile("../../docs/reference/profiles.md")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	found := 0
	for line := range strings.Lines(newClusterFault(nil, nil).Example + "\n" + string(page)) {
		line, _, _ = strings.Cut(line, "#")
		typed, isFault := strings.CutPrefix(strings.TrimSpace(line), "rmqbench cluster fault ")
		if !isFault {
			continue
		}

		found++
		args := []string{"cluster", "fault", "--dir", dir}
		for i, part := range strings.Split(strings.ReplaceAll(typed, "'", `"`), `"`) {
			if i%2 == 1 {
				args = append(args, part)
			} else {
				args = append(args, strings.Fields(part)...)
			}
		}

		if _, stderr, _ := execute(t, args...); !strings.Contains(stderr, "no cluster is up") {
			t.Errorf("%s: %s", typed, stderr)
		}
	}

	if found < 7 {
		t.Errorf("only %d examples were found", found)
	}
}

// Supported faults are prepared, and the others are reported.
func TestPreparedFaults(t *testing.T) {
	t.Parallel()

	var output bytes.Buffer
	s := &state{stderr: &output}

	p := &profiles.Profile{Kind: profiles.Go}
	all := s.preparedFaults(p, &upFlags{disks: true, links: true})
	for _, a := range []faults.Action{faults.FullDisk, faults.SlowDisk, faults.Delay} {
		if why := p.Unsupported(string(a)).Text; slices.Contains(all, a) != (why == "") || !strings.Contains(output.String(), why) {
			t.Errorf("%s (%s): prepared are %v, and told was %s", a, why, all, &output)
		}
	}
}

// The state file of an unreachable cluster on another host is kept, because stopping the cluster needs it.
func TestClusterOnAnotherHost(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	lock, err := daemon.Lock(t.Context(), dir) // as its daemon would
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()

	file := writeFile(t, dir, upFile, `{"host":"another-machine","pid":1,"control":"127.0.0.1:1"}`)
	for _, args := range []string{"status", "fault heal", "down"} {
		_, stderr, code := execute(t, append(strings.Fields("cluster "+args), "--dir", dir)...)
		if code != exitUsage || !strings.Contains(stderr, "it was started on another-machine") || !isFile(file) {
			t.Errorf("%s: exit code %d, the file is there: %t; %s", args, code, isFile(file), stderr)
		}
	}

	if err := errors.Join(os.Remove(file), os.Mkdir(file, 0o700)); err != nil {
		t.Fatal(err)
	}
	if _, stderr, _ := execute(t, "cluster", "status", "--dir", dir); !strings.Contains(stderr, "reading the cluster's state") {
		t.Errorf("a file that cannot be read: %s", stderr)
	}
}

// `cluster down` removes the data of a cluster whose daemon was killed.
func TestDownAfterKill(t *testing.T) {
	t.Parallel()

	for _, begun := range []bool{true, false} { // killed when it was up, or before
		dir := t.TempDir()
		data := filepath.Join(dir, "data")
		if err := os.Mkdir(data, 0o700); err != nil {
			t.Fatal(err)
		}

		owner, err := dirlock.Claim(data)
		if err == nil {
			err = owner.Close() // as the kernel does for a killed process
		}
		if err != nil {
			t.Fatal(err)
		}
		if begun {
			writeFile(t, dir, upFile, `{"pid":1,"control":"127.0.0.1:1"}`)
		}
		if _, stderr, code := execute(t, "cluster", "down", "--dir", dir); code != 0 || listDir(t, dir) != clusterLock {
			t.Errorf("exit code %d, left %s: %s", code, listDir(t, dir), stderr)
		}
		if _, _, code := execute(t, "cluster", "down", "--dir", dir); code != exitUsage {
			t.Errorf("once more: exit code %d", code)
		}
	}
}
