package profiles

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/chaos"
	"rmqbench/profiles/internal/rocketmq"
)

// With this variable set, the test binary acts as a node, or as a program that starts nodes.
const fakeModeEnv = "RMQBENCH_TEST_PLAY"

func TestMain(m *testing.M) {
	switch os.Getenv(fakeModeEnv) {
	case "":
		_ = flag.Set("test.parallel", "8") // the tests mostly wait
		os.Exit(m.Run())
	case "parent":
		runFakeParent(func(Cluster) error { return nil })
	case "faultyparent":
		runFakeParent(restartAndFreeze)
	case "linkedparent":
		runFakeParent(func(Cluster) error { return nil }, faults.Partition, faults.SlowDisk)
	default:
		os.Exit(runFakeNode(os.Getenv(fakeModeEnv), os.Args[1:]))
	}
}

// runFakeNode listens where its config file says, and behaves according to mode.
func runFakeNode(mode string, args []string) int {
	role := args[0]
	conf := readProperties(args[len(args)-1])
	dir := filepath.Dir(args[len(args)-1])
	if mode == "late" && role == RoleBroker {
		awaitFile(filepath.Join(dir, "taken"))
	}

	port, _ := strconv.Atoi(conf["listenPort"])
	for _, o := range rocketmq.PortOffsets(role) {
		l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port+o))
		if err != nil {
			fmt.Println(err)
			return 1
		}
		defer l.Close()

		if mode == "talk" {
			go serveEcho(l)
		}
	}

	term := make(chan os.Signal, 1)
	signal.Notify(term, syscall.SIGTERM)

	data, _ := os.ReadFile("store/commitlog/0")
	switch {
	case mode == "checksdata" && len(data) > 0 && string(data) != "intact":
		fmt.Println("ERROR bad checksum")
		return 1
	case mode == "fail" && role == RoleBroker:
		fmt.Println("store is locked by another broker")
		return 3
	case mode == "lostrace" && role == RoleBroker && firstTime(dir, "lost"):
		fmt.Println("listen tcp: bind: address already in use")
		return 1
	case mode == "silent" && role == RoleBroker,
		mode == "silentagain" && role == RoleBroker && !firstTime(dir, "lost"):
		select {}
	}

	fmt.Printf("The %s %v boot success. serializeType=JSON\n", role, os.Getenv("GOMAXPROCS"))

	switch {
	case mode == "stubborn":
		select {}
	case mode == "short" && role == RoleBroker:
		awaitFile(filepath.Join(dir, "polled"))
		return 0
	}

	<-term
	return 0
}

// awaitFile waits outside the goroutine of a test, as in a fake node. The timeout of the test binary bounds it.
func awaitFile(path string) {
	for !exists(path) {
		time.Sleep(time.Millisecond)
	}
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

func firstTime(dir, file string) bool {
	f, err := os.OpenFile(filepath.Join(dir, file), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err == nil {
		f.Close()
	}
	return err == nil
}

func readProperties(file string) map[string]string {
	text, _ := os.ReadFile(file)
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		k, v, _ := strings.Cut(strings.TrimSpace(line), "=")
		all[k] = v
	}
	return all
}

// runFakeParent starts a cluster, calls do, prints the nodes, and waits to be killed.
func runFakeParent(do func(Cluster) error, prepared ...faults.Action) {
	p, _ := Load("go-single")
	c, err := p.Start(context.Background(),
		Options{Command: []string{os.Args[0]}, Env: []string{fakeModeEnv + "=node"}, Faults: prepared})
	if err == nil {
		err = do(c)
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}

	_ = json.NewEncoder(os.Stdout).Encode(c.Nodes())

	select {}
}

func start(t *testing.T, mode string, change func(*Profile, *Options)) (Cluster, error) {
	t.Helper()

	p, err := Load("go-single")
	if err != nil {
		t.Fatal(err)
	}

	opt := Options{
		Dir: t.TempDir(), Data: t.TempDir(),
		Command: []string{os.Args[0]}, Env: []string{fakeModeEnv + "=" + mode},
	}
	if change != nil {
		change(p, &opt)
	}

	c, err := p.Start(t.Context(), opt)
	if err == nil {
		t.Cleanup(func() {
			over, cancel := context.WithCancel(context.Background())
			cancel()
			if err := c.Stop(over); err != nil {
				t.Error(err)
			}
		})
	}

	return c, err
}

func running(pid int) bool { return syscall.Kill(pid, 0) == nil }

func TestStartAndStop(t *testing.T) {
	t.Parallel()

	var dir, temp, told string
	parent := filepath.Join(t.TempDir(), "disk")
	c, err := start(t, "node", func(p *Profile, o *Options) {
		dir = o.Dir
		o.Data = ""
		o.DataParent = parent
		p.MaxProcs = 3

		o.ClaimDataDir = func(dir string) {
			if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
				t.Errorf("told late of %s: %v, %v", dir, left, err)
			}
			told = dir
		}

		o.Overrides = map[string]string{"flushDiskType": "SYNC_FLUSH"}
	})
	if err != nil {
		t.Fatal(err)
	}

	nodes := c.Nodes()
	if len(nodes) != 2 || nodes[0].Role != RoleNameServer || nodes[1].Role != RoleBroker {
		t.Fatalf("nodes %+v", nodes)
	}

	temp = filepath.Dir(nodes[1].Data)
	if told != temp || filepath.Dir(temp) != parent {
		t.Errorf("told of %q, data is in %s", told, temp)
	}
	if diff := cmp.Diff([]string{nodes[0].Address}, c.NameServers()); diff != "" {
		t.Error(diff)
	}

	conf := readProperties(filepath.Join(dir, "broker-a.conf"))
	for key, want := range map[string]string{
		"flushDiskType": "SYNC_FLUSH", "brokerName": "broker-a", "brokerId": "0", "brokerIP1": "127.0.0.1",
		"namesrvAddr": nodes[0].Address, "storePathRootDir": filepath.Join(temp, "broker-a", "store"),
		"listenPort": strings.TrimPrefix(nodes[1].Address, "127.0.0.1:"),
	} {
		if conf[key] != want || c.Settings()["broker-a."+key] != want {
			t.Errorf("%s: written %q, recorded %q, want %q", key, conf[key], c.Settings()["broker-a."+key], want)
		}
	}

	log, _ := os.ReadFile(nodes[1].Log)
	if !strings.Contains(string(log), "broker 3 boot success") {
		t.Errorf("log of the broker, which shows its GOMAXPROCS: %q", log)
	}

	for _, n := range nodes {
		if group, _ := syscall.Getpgid(n.PID); group == syscall.Getpgrp() {
			t.Errorf("%s is in process group %d: Ctrl-C would reach it", n.Name, group)
		}
	}

	if err := c.Stop(t.Context()); err != nil {
		t.Error(err)
	}

	checkGone(t, c)
	if _, err := os.Stat(temp); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("temporary data is still there: %v", err)
	}
	if err := c.Stop(t.Context()); err != nil {
		t.Errorf("second stop: %v", err)
	}
}

// checkGone fails when a node of a stopped cluster runs or is reported dead.
func checkGone(t *testing.T, c Cluster) {
	t.Helper()

	for _, n := range c.Nodes() {
		if n.Boot <= 0 || n.Boot > time.Minute {
			t.Errorf("%s took %s to boot", n.Name, n.Boot)
		}
		if running(n.PID) {
			t.Errorf("%s (%d) still runs", n.Name, n.PID)
		}
	}

	for e := range c.Exits() {
		t.Errorf("exit reported: %v", e)
	}
}

func TestManyAtOnce(t *testing.T) {
	t.Parallel()

	type outcome struct {
		c   Cluster
		err error
	}
	results := make(chan outcome)
	const n = 6
	for range n {
		go func() {
			c, err := start(t, "node", nil)
			results <- outcome{c, err}
		}()
	}

	seen := map[string]bool{}
	for range n {
		r := <-results
		if r.err != nil {
			t.Error(r.err)
			continue
		}

		for _, node := range r.c.Nodes() {
			if seen[node.Address] {
				t.Errorf("%s was given twice", node.Address)
			}
			seen[node.Address] = true
		}
	}
}

func TestNodeFails(t *testing.T) {
	t.Parallel()

	_, err := start(t, "fail", nil)
	if err == nil {
		t.Fatal("started")
	}

	for _, want := range []string{"broker-a did not start", "exit code 3", "store is locked by another broker"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("lacks %q: %v", want, err)
		}
	}
}

func TestLostRaceForPort(t *testing.T) {
	t.Parallel()
	c, err := start(t, "lostrace", nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(c.Nodes()) != 2 {
		t.Errorf("nodes %+v", c.Nodes())
	}
}

func TestBusyPort(t *testing.T) {
	t.Parallel()

	port, err := ReservePort(RoleBroker) // so that the broker's other ports are free
	if err != nil {
		t.Fatal(err)
	}
	defer ReleasePort(RoleBroker, port)

	busy := port - 2

	// ReservePort has just listened there. A child that another test started meanwhile has that socket until its exec.
	var l net.Listener
	eventually.True(t, "the port is free", func() bool {
		l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", busy))
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	_, err = start(t, "node", func(_ *Profile, o *Options) {
		o.Overrides = map[string]string{"listenPort": strconv.Itoa(port)} // its VIP port is the busy one
	})
	if want := fmt.Sprintf("port %d is in use by another process; stop that one", busy); err == nil ||
		!strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q in it", err, want)
	}
}

func TestRejectedOverride(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"brokerIP1": "set by rmqbench itself", "brokerName": "into the settings of that node"} {
		_, err := start(t, "node", func(_ *Profile, o *Options) { o.Overrides = map[string]string{key: "1.2.3.4"} })
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestInterruptedStart(t *testing.T) {
	t.Parallel()

	ctx, cancel := context.WithCancel(t.Context())
	p, _ := Load("go-single")
	opt := Options{Dir: t.TempDir(), Data: t.TempDir(), Command: []string{os.Args[0]}, Env: []string{fakeModeEnv + "=silent"}}
	go func() {
		// The broker's log exists once its process does.
		awaitFile(filepath.Join(opt.Dir, "broker-a.log"))
		cancel()
	}()

	if _, err := p.Start(ctx, opt); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestDeathIsReported(t *testing.T) {
	t.Parallel()

	c, err := start(t, "node", nil)
	if err != nil {
		t.Fatal(err)
	}

	broker := c.Nodes()[1]
	if err := syscall.Kill(broker.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}

	exit := <-c.Exits()
	if exit.Node.Name != "broker-a" || time.Since(exit.At) > time.Minute {
		t.Errorf("exit %+v", exit)
	}
	if got := exit.Err.Error(); !strings.Contains(got, "killed by signal 9") || strings.Contains(got, "\n") {
		t.Errorf("cause %q", got)
	}
	if len(exit.Last) != 1 || !strings.Contains(exit.Last[0], "boot success") {
		t.Errorf("last lines %q", exit.Last)
	}
}

func TestStubbornNodeIsKilled(t *testing.T) {
	t.Parallel()

	c, err := start(t, "stubborn", nil)
	if err != nil {
		t.Fatal(err)
	}

	over, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.Stop(over); err != nil {
		t.Error(err)
	}

	checkGone(t, c)
}

// Children end with the program that started them, also when it is killed, and
// also those that were started again or are frozen.
func TestParentKilled(t *testing.T) {
	t.Parallel()

	for _, mode := range []string{"parent", "faultyparent", "linkedparent"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			if mode == "linkedparent" && chaos.Unsupported(faults.Partition).Text+chaos.Unsupported(faults.SlowDisk).Text != "" {
				t.Skip(chaos.Unsupported(faults.Partition), chaos.Unsupported(faults.SlowDisk))
			}
			parentKilled(t, mode)
		})
	}
}

func parentKilled(t *testing.T, mode string) {
	parent := exec.Command(os.Args[0])
	parent.Env = append(os.Environ(), fakeModeEnv+"="+mode, "TMPDIR="+t.TempDir())
	out, err := parent.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := parent.Start(); err != nil {
		t.Fatal(err)
	}

	var nodes []Node
	line, _ := bufio.NewReader(out).ReadBytes('\n')
	if err := json.Unmarshal(line, &nodes); err != nil || len(nodes) != 2 {
		t.Fatalf("parent said %q: %v", line, err)
	}

	// A connection to each node breaks when the kernel has ended it, or the relay,
	// and then its process has to end, too.
	var conns []net.Conn
	for _, n := range nodes {
		conn, err := net.Dial("tcp", n.Address)
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}

	_ = parent.Process.Kill()
	_ = parent.Wait()
	for i, conn := range conns {
		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s (%d) outlived its parent", nodes[i].Name, nodes[i].PID)
			_ = syscall.Kill(nodes[i].PID, syscall.SIGKILL)
		}

		conn.Close()

		eventually.True(t, nodes[i].Name+" ends with its parent", func() bool {
			return !running(nodes[i].PID) || state(nodes[i].PID) == "Z"
		})
	}
}

func TestExternal(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	p, _ := Load("external")
	if _, err := p.Start(t.Context(), Options{}); err == nil || !strings.Contains(err.Error(), "--namesrv HOST:PORT") {
		t.Errorf("without address: %v", err)
	}

	p.NameServers = []string{l.Addr().String()}
	c, err := p.Start(t.Context(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if n := c.Nodes(); len(n) != 1 || n[0].PID != 0 || len(c.Settings()) != 0 {
		t.Errorf("nodes %+v, settings %v", n, c.Settings())
	}
	if err := errors.Join(c.Stop(t.Context()), c.Stop(t.Context())); err != nil {
		t.Error(err)
	}
	if _, err := p.Start(t.Context(), Options{Overrides: map[string]string{"flushDiskType": "SYNC_FLUSH"}}); err == nil {
		t.Error("settings of an external broker were accepted")
	}

	l.Close()
	p.NameServers = []string{"127.0.0.1:1"} // nobody is ever there
	if _, err := p.Start(t.Context(), Options{}); err == nil || !strings.Contains(err.Error(), "no name server is reachable") {
		t.Errorf("with nobody there: %v", err)
	}
}
