//go:build e2e

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/runner"

	"rmqbench/profiles"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
)

func hasRaceDetector() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// A search on real nodes reaches a --max-rate that any machine sustains, also after a master was killed. Resuming it computes a
// new plan without starting anything.
func TestCapacity(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	out := filepath.Join(dir, "search")
	args := []string{"capacity", writeFile(t, dir, "sale.yaml", tinySale), "--profile", "go-2m-2s-async", "--out", out,
		"--max-rate", "300/s", "--max-time", "20s", "--threshold", "rush.send.p50<=10s", "--target", "150/s"}

	var stdout, stderr string
	var code int
	c := undisturbedSearch(t, out, func() { stdout, stderr, code = execute(t, args...) })
	if code != exitOK || !strings.HasPrefix(stdout, "Enough: at least 200% of the target") {
		t.Fatalf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
	}
	if !c.Result.Confirmed || c.Result.Rate != 300 || c.Tested.Driver != "wire" || c.Brokers != 2 || c.Replicas != 2 {
		t.Errorf("result %+v of %d brokers with %d replicas, driver %s", c.Result, c.Brokers, c.Replicas, c.Tested.Driver)
	}
	if c.Basis.StoredBytes < 1024 || c.Plan.NeededBrokers != 0 {
		t.Errorf("basis %+v, plan %+v", c.Basis, c.Plan)
	}

	// The drain rate is known only if the consumers leave, join and catch up quickly, which the race detector may prevent.
	if c.Basis.DrainRate <= 0 && !hasRaceDetector() {
		t.Errorf("no drain rate in %+v", c.Basis)
	}

	down, err := results.Open(filepath.Join(out, c.BrokerDown.Dir))
	if err != nil || c.BrokerDown.Rate != 300 || len(down.Run.Faults) != 1 || down.Run.Faults[0].Broker != c.BrokerDown.Broker {
		t.Errorf("with one broker down: %+v, %v", c.BrokerDown, err)
	}

	_, stderr, code = execute(t, args...)
	if code != exitUsage || !strings.Contains(stderr, "continue it with --resume") {
		t.Errorf("a second search in the same directory: exit code %d, %s", code, stderr)
	}
	_, stderr, code = execute(t, append(args, "--resume", "--threshold", "rush.send.p50<=20s")...)
	if code != exitUsage || !strings.Contains(stderr, "it differs in its thresholds") {
		t.Errorf("another search in the same directory: exit code %d, %s", code, stderr)
	}

	// The rate that was allowed proves nothing about a higher target.
	c.Tested.Environment.CPU = "another"
	if err := c.Save(out); err != nil {
		t.Fatal(err)
	}
	stdout, stderr, code = execute(t,
		append(args, "--resume", "--target", "3k/s", "--average-rate", "100/s", "--retention", "6d12h", "--markdown")...)
	if code != exitInconclusive || !strings.Contains(stdout, "peak of 3,000/s and an average of 100/s") ||
		!strings.Contains(stdout, "× 6.5") || strings.Contains(stderr, "Starting") {
		t.Errorf("planning again: exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
	}
	if again, err := results.OpenCapacity(out); err != nil || !again.Finished.Equal(c.Finished) {
		t.Errorf("planned again, the search ends at %v, not at %v: %v", again.Finished, c.Finished, err)
	}

	c.BrokerDown = nil
	if err := c.Save(out); err != nil {
		t.Fatal(err)
	}
	_, stderr, code = execute(t, append(args, "--resume")...)
	if code != exitUsage || !strings.Contains(stderr, "was made on another machine (another, ") {
		t.Errorf("a further run on another machine: exit code %d, %s", code, stderr)
	}
}

// An interrupt keeps the earlier runs, and the search can be resumed with as many generators.
func TestCapacityInterrupted(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	out := filepath.Join(dir, "search")
	args := []string{"capacity", writeFile(t, dir, "sale.yaml", tinySale), "--out", out, "--max-rate", "300/s", "--max-time", "10s",
		"--generators", "2"}

	var stderr bytes.Buffer
	var code int
	c := undisturbedSearch(t, out, func() {
		stderr.Reset()
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()

		watched := writerFunc(func(p []byte) (int, error) {
			if bytes.Contains(p, []byte("in its own shape")) {
				interrupt()
			}
			return stderr.Write(p)
		})

		s := &state{
			args: args, getenv: func(string) string { return "" }, stdout: io.Discard, stderr: watched,
			signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
		}
		code = s.main(ctx)
	})
	if code != exitFailed || c.Result.Rate != 300 || c.Result.Confirmed || !c.Finished.IsZero() ||
		!strings.Contains(stderr.String(), "repeat the command with --resume") {
		t.Fatalf("exit code %d, kept %+v\n%s", code, c.Result, stderr.String())
	}

	_, errs, code := execute(t, append(args, "--resume", "--generators", "1")...)
	if code != exitUsage || !strings.Contains(errs, "its number of generators (2, requested 1)") {
		t.Errorf("going on with one generator: exit code %d\n%s", code, errs)
	}

	text, errs, code := execute(t, append(args, "--resume")...)
	if code != exitOK || !strings.Contains(text, "the whole workload also") || strings.Contains(errs, "Raising the rate") {
		t.Errorf("going on: exit code %d\n%s\n%s", code, text, errs)
	}
}

func TestCapacityNoRateMeetsThresholds(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	stdout, stderr, code := execute(t, "capacity", writeFile(t, dir, "sale.yaml", tinySale), "--out", filepath.Join(dir, "search"),
		"--threshold", "send.mean<=1us", "--max-time", "30s", "--max-rate", "2/s", "--target", "1/s")
	if code != exitThreshold || !strings.HasPrefix(stdout, "Not enough") || !strings.Contains(stderr,
		"send.mean <= 1us was missed") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
}

// An external cluster gets no more than --max-rate, and the record has only what can be observed of it.
func TestCapacityExternal(t *testing.T) {
	t.Parallel()

	encrypted := map[string]string{"tls.server.mode": "enforcing"}
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Dir: t.TempDir(), Brokers: 2, Broker: encrypted,
		NameServer: encrypted})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // its directory is removed

	dir := t.TempDir()
	out := filepath.Join(dir, "search")
	profile := writeFile(t, dir, "prod.yaml", "{name: external, kind: external, tls: true}")
	var stdout, stderr string
	var code int
	c := undisturbedSearch(t, out, func() {
		stdout, stderr, code = execute(t, "capacity", writeFile(t, dir, "sale.yaml", tinySale), "--out", out, "--json",
			"--profile", profile, "--set", "namesrv="+cluster.NameServer(), "--max-rate", "300/s", "--max-time", "20s",
			"--outage", "0", "--broker-down")
	})
	if code != exitOK || c.Result.Rate != 300 || c.Basis.StoredBytes < 1024 || c.Basis.AnonBytes != 0 ||
		c.Tested.Profile.File != profile {
		t.Fatalf("exit code %d, kept %+v\n%s", code, c, stderr)
	}
	if e := c.Tested.Environment; e.Cores == 0 || e.Filesystem != "" || e.Disk != (results.Disk{}) {
		t.Errorf("the disk of the generator is taken for that of the cluster: %+v", e)
	}

	down, err := results.Open(filepath.Join(out, c.BrokerDown.Dir))
	if err != nil {
		t.Fatal(err)
	}
	if used := down.Run.BrokerNames(results.OpSend); len(used) != 1 || used[0] == c.BrokerDown.Broker || len(down.Run.Faults) > 0 {
		t.Errorf("without %s, the run sent to %v", c.BrokerDown.Broker, used)
	}

	steps := len(c.Limit.Steps) + len(c.BrokerDown.Steps)
	lines := strings.Split(strings.TrimSpace(stdout), "\n")
	if len(lines) != steps+1 || !strings.HasPrefix(lines[len(lines)-1], `{"event":"result"`) {
		t.Errorf("%d lines of JSON for %d steps: %s", len(lines), steps, stdout)
	}
}

// TestResumedSeriesMakesTheRest goes through a whole command: one run is there,
// the second was killed, and the third was never begun.
func TestResumedSeriesMakesTheRest(t *testing.T) {
	if testing.Short() {
		t.Skip("starts clusters")
	}

	t.Parallel()

	root := filepath.Join(t.TempDir(), "series")
	args := []string{
		"run", writeFile(t, t.TempDir(), "sale.yaml", tinySale), "--driver", "wire", "--quiet", "--out", root, "--repeat",
		"3", "--set", "scale=0.2",
	}
	if _, stderr, code := execute(t, append(args, "--dry-run")...); code != 0 {
		t.Fatalf("%d: %s", code, stderr)
	}

	one := append(args[:len(args):len(args)], "--resume")
	stdout, stderr, code := execute(t, one...)
	if code == exitUsage || code == exitFailed || strings.Count(stdout, "\n") != 3 || listDir(t, root) != "1 2 3" {
		t.Fatalf("exit code %d, %s: %s%s", code, listDir(t, root), stdout, stderr)
	}

	before, err := os.ReadFile(filepath.Join(root, "1", results.RunFile))
	if err != nil {
		t.Fatal(err)
	}

	// As after a kill: the second run is unfinished, and the third has no run.json.
	rec, err := results.Open(filepath.Join(root, "2"))
	if err != nil {
		t.Fatal(err)
	}

	rec.Run.Finished = time.Time{}
	rec.Run.Verdict = results.Verdict{}
	if err := rec.Save(); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(root, "3", results.RunFile)); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(root, "1", results.ReportFile)); err != nil {
		t.Fatal(err)
	}

	stdout, stderr, code = execute(t, one...)
	if code == exitUsage || code == exitFailed || strings.Count(stdout, "\n") != 3 ||
		listDir(t, root) != "1 2 2-incomplete 3 3-incomplete" {
		t.Errorf("exit code %d, %s: %s%s", code, listDir(t, root), stdout, stderr)
	}

	after, err := os.ReadFile(filepath.Join(root, "1", results.RunFile))
	if err != nil || string(after) != string(before) {
		t.Errorf("the run that was complete has changed: %v", err)
	}
	if _, err := os.Stat(filepath.Join(root, "1", results.ReportFile)); err != nil {
		t.Errorf("the report that a kill had prevented: %v", err)
	}
}

func TestProxyFault(t *testing.T) {
	t.Parallel()

	run := runThroughProxy(t, `
topics: {orders: {queues: 1}}
producers: {shop: {}}
phases:
  load: {duration: 3s, arrivals: 20/s, events: [{at: 0.5s, fault: {kill: proxy, for: 1s}}]}
  drain: {duration: 5m}
thresholds: [{threshold: send.errorRate < 100%, replacesDefault: true}]
limits: {lateness: 1m, drops: 100%}
`, "--profile", "go-proxy", "--driver", "wire", "--set", "tls=true")

	// The broker is unharmed, so only probes that go through the proxy see a gap.
	if len(run.Faults) != 1 || run.Faults[0].Step(results.StepSilent) == nil || run.Faults[0].Gap[results.GapServer] == 0 {
		t.Errorf("faults %+v", run.Faults)
	}
	if !slices.ContainsFunc(run.Nodes, func(n results.Node) bool { return n.Role == profiles.RoleProxy }) {
		t.Errorf("nodes %+v", run.Nodes)
	}
}

// Behind a proxy all brokers have one address, so a request that does not name its broker goes to the wrong one.
func TestRemotingDriversThroughProxy(t *testing.T) {
	t.Parallel()

	profile := filepath.Join(t.TempDir(), "two.yaml")
	const two = "{name: two, kind: go, nodes: [{name: ns, role: namesrv}, {name: a, role: broker}, {name: b, role: " +
		"broker}, {name: p, role: proxy}]}"
	if err := os.WriteFile(profile, []byte(two), 0o600); err != nil {
		t.Fatal(err)
	}

	for driver, args := range map[string][]string{
		"wire":      {"--profile", profile},
		"client-go": {"--profile", "go-proxy-local", "--set", "accessKey=bench", "--set", "broker.authenticationEnabled=true"},
	} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()

			if driver == "client-go" && hasRaceDetector() {
				t.Skip("the official client has data races of its own")
			}

			run := runThroughProxy(t, proxyWorkload, append(args, "--driver", driver)...)
			illegal := func(r results.Rejection) bool { return r.Code == int32(protocol.RespMessageIllegal) }
			if run.Ledger.Received == 0 || slices.ContainsFunc(run.Rejections, illegal) {
				t.Errorf("ledger %+v, rejections %+v", run.Ledger, run.Rejections)
			}
		})
	}
}

func TestCalibrate(t *testing.T) {
	t.Parallel()

	if testing.Short() {
		t.Skip("it takes some seconds")
	}

	file := filepath.Join(t.TempDir(), "c.json")
	dir := t.TempDir()
	stdout, stderr, code := execute(t, "calibrate", "--quick", "--json", "--file", file, "--data", dir)
	var printed results.Calibration
	if err := json.Unmarshal([]byte(stdout), &printed); err != nil || code != 0 {
		t.Fatalf("exit code %d, %v\n%s\n%s", code, err, stdout, stderr)
	}

	kept, why := calibrate.Load(file, dir, time.Now())
	if kept == nil || *kept != printed || kept.LoopbackPerSec <= 0 {
		t.Errorf("printed %+v, kept %+v %s", printed, kept, why)
	}
	if !strings.Contains(stderr, "measuring the disk …") {
		t.Errorf("standard error: %s", stderr)
	}
}

// The page of a series ends with the verdict of its last run, and the command does not wait for the browser to leave.
func TestRunWithUI(t *testing.T) {
	t.Parallel()

	events := make(chan string, 1)
	s := &state{getenv: func(string) string { return "" }, stdout: io.Discard,
		signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
		args: []string{"run", "--ui=127.0.0.1:0", "--repeat", "2", "--rate", "100/s", "--duration", "100ms", "--group",
			"none", "--quiet",
			"--out", filepath.Join(t.TempDir(), "new"), "--set", "limits.lateness=1m", "--set", "producers.producer.timeout=1m",
			"--set", "broker.waitTimeMillsInSendQueue=60000", "--set", "broker.osPageCacheBusyTimeOutMills=60000"}}

	s.stderr = &pageOpener{func(url string) {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
		req.Header.Set("Accept", "text/event-stream")
		resp, err := http.DefaultClient.Do(req) //nolint:bodyclose // it ends with the test's context
		if err != nil {
			events <- err.Error()
			return
		}

		go func() {
			defer resp.Body.Close()
			all, _ := io.ReadAll(resp.Body) // the server may close the connection within the last chunk
			events <- string(all)
		}()
	}}

	if code := s.main(t.Context()); code != exitOK {
		t.Fatalf("exit code %d", code)
	}
	if got := <-events; !strings.Contains(got, "PASS") || !strings.HasSuffix(got, "event:closed\ndata:2\n\n") {
		t.Errorf("the stream ends with %q", got[max(0, len(got)-500):])
	}
}

// A target that rejects the user gives one error, with advice.
func TestUnknownUser(t *testing.T) {
	t.Parallel()

	server := remoting.NewServer(remoting.ServerOptions{})
	server.HandleDefault(func(r *remoting.Request) {
		if r.Code != protocol.CodeGetBrokerClusterInfo { // name servers have no access control
			r.Error(protocol.RespNoPermission, "check signature failed.")
			return
		}
		self := protocol.BrokerData{Cluster: "c", BrokerName: "broker-a", BrokerAddrs: map[int64]string{0: r.Conn.Local().String()}}
		r.Reply(&protocol.Command{
			Body: protocol.Marshal(&protocol.ClusterInfo{BrokerAddrTable: map[string]protocol.BrokerData{"broker-a": self}}),
		})
	})

	addr, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	args := []string{"run", "smoke.yaml", "--driver", "wire", "--profile", "external", "--set", "namesrv=" + addr.String(), "--out"}
	for want, user := range map[string][]string{
		"the cluster has access control: add --set accessKey=NAME":     nil,
		"access control does not know the user: check accessKey, and ": {"--set", "accessKey=bench"},
	} {
		stdout, stderr, code := executeWith(t, map[string]string{runner.SecretKeyEnv: "hush"},
			append(append(args, t.TempDir()), user...)...)
		if code != exitUsage || stdout != "" || !strings.Contains(stderr, want) ||
			strings.Count(stderr, "check signature failed") != 1 {
			t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
		}
	}
}

func TestWrongPort(t *testing.T) {
	t.Parallel()

	c, err := refbroker.Start(t.Context(), refbroker.Config{Proxy: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop() //nolint:errcheck // not under test

	web := httptest.NewServer(http.NotFoundHandler())
	defer web.Close()

	other, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	go func() {
		for conn, err := other.Accept(); err == nil; conn, err = other.Accept() {
			_, _ = conn.Write([]byte("SSH-2.0-OpenSSH\r\n"))
			_ = conn.Close()
		}
	}()

	addresses := strings.NewReplacer("NS", c.NameServer(), "BROKER", c.Brokers()[0].Addr, "GRPC", c.Proxy(), "REMOTING",
		c.RemotingProxy(),
		"WEB", web.Listener.Addr().String(), "OTHER", other.Addr().String())
	var runs sync.WaitGroup // some wait for a timeout
	for args, want := range map[string]string{
		"--namesrv GRPC":                     "is a gRPC proxy: use --endpoint GRPC in place of namesrv",
		"--namesrv NS;REMOTING":              "namesrv REMOTING is the remoting port of a proxy: use --endpoint REMOTING",
		"--namesrv BROKER":                   "is a broker: use --namesrv HOST:PORT",
		"--namesrv WEB":                      "is an HTTP server",
		"--endpoint OTHER":                   "neither remoting nor gRPC",
		"--endpoint NS":                      "is a name server: use --namesrv NS",
		"--endpoint BROKER":                  "is a broker",
		"--endpoint GRPC --driver client-go": "or give the driver client-go the proxy's remoting port",
		"--endpoint REMOTING;GRPC":           "endpoint GRPC is a gRPC proxy: another endpoint serves remoting",
		"--endpoint GRPC --driver wire --set protocol=remoting": "or use --set protocol=grpc",
	} {
		runs.Go(func() { wantUsageError(t, addresses.Replace(args), addresses.Replace(want)) })
		runs.Go(func() { wantUsageError(t, addresses.Replace(args)+" --set tls=true", addresses.Replace(want)) })
	}

	runs.Wait()

	for endpoint, want := range map[string]string{c.Proxy(): "wire", c.RemotingProxy(): "client-go"} {
		j, err := runner.Prepare(t.Context(),
			runner.Options{Workload: "smoke.yaml", Profile: "external", Set: settingtest.Flags("endpoint=" + endpoint)})
		if err != nil || j.Options.Driver != want {
			t.Errorf("%s: %v, %+v", want, err, j)
		}
	}
}
