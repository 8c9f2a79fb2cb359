//go:build e2e || java || soak

package systems

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

// smokeWorkload has limits and timeouts that keep a run valid on a busy machine.
const smokeWorkload = `
topics: {orders: {queues: 2}}
producers:
  shop: {timeout: 1m, tags: [new, paid]}
  web: {timeout: 1m, tags: [new, paid], content: {kind: template, template: '{"id":"{{uuid}}"}'}}
consumers:
  billing: {members: 2}
  shipping: {tags: [paid]}
phases:
  load: {duration: 1s, arrivals: {shop: 100/s, web: 100/s}}
  drain: {duration: 3m}
thresholds: [lost == 0, corrupt == 0, send.errorRate == 0%]
limits: {lateness: 1m, drops: 100%}
`

// command is one `rmqbench run`, in a directory of its own.
type command struct {
	*exec.Cmd
	t      *testing.T
	output strings.Builder
}

func newRun(t *testing.T, workload, profile string, args ...string) *command {
	program := harness.Program(t, "rmqbench")
	c := &command{t: t, Cmd: exec.CommandContext(t.Context(), program, "run", "w.yaml", "--out", "out", "--profile", profile)}
	c.Args = append(c.Args, args...)
	c.Dir = t.TempDir()
	c.Stdout = &c.output
	c.Stderr = &c.output
	c.WaitDelay = 5 * time.Second
	c.Env = append(os.Environ(), "LC_MESSAGES=C", "TMPDIR="+filepath.Join(c.Dir, "tmp"), c.marker())
	harness.Must(t,
		errors.Join(os.Mkdir(filepath.Join(c.Dir, "tmp"), 0o755),
			os.WriteFile(filepath.Join(c.Dir, "w.yaml"), []byte(workload), 0o600)))
	return c
}

// marker is a variable that all descendants inherit, even daemons such as epmd.
func (c *command) marker() string { return "STARTED_BY_TEST=" + c.Dir }

// findProcesses returns an error that names the processes of the run. It sees none without Linux's /proc.
func (c *command) findProcesses() (left error) {
	files, _ := filepath.Glob("/proc/[0-9]*/environ")
	for _, file := range files {
		if environment, _ := os.ReadFile(file); slices.Contains(strings.Split(string(environment), "\x00"), c.marker()) {
			line, _ := os.ReadFile(filepath.Join(filepath.Dir(file), "cmdline"))
			left = errors.Join(left, fmt.Errorf("%s was left behind: %.200q", filepath.Dir(file), line))
		}
	}
	return left
}

// run checks the exit code, that the output has the texts but no password, and that nothing is left behind.
func (c *command) run(code int, texts ...string) {
	c.t.Helper()
	err := c.Run()
	output := c.output.String()
	if c.ProcessState.ExitCode() != code || strings.Contains(output, password) ||
		slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		c.t.Fatalf("%v, want exit code %d and %q:\n%s", err, code, texts, output)
	}

	c.t.Log(output)
	eventually.NoError(c.t, c.findProcesses)
	if left, _ := os.ReadDir(filepath.Join(c.Dir, "tmp")); len(left) > 0 {
		c.t.Errorf("temporary files were left behind: %v", left)
	}
}

// wantDelivered checks that each group has received all of its messages.
func (c *command) wantDelivered(groups int) *results.Run {
	c.t.Helper()
	record, err := runner.Open(filepath.Join(c.Dir, "out"))
	harness.Must(c.t, err)

	all := record.Run.Ledger.Groups
	for _, g := range all {
		if g.Expected == 0 || g.Received < g.Expected {
			c.t.Errorf("group %s received %d of %d", g.Name, g.Received, g.Expected)
		}
	}

	if len(all) != groups {
		c.t.Errorf("the ledger has %d groups, want %d", len(all), groups)
	}
	return &record.Run
}

// newLightRun is newRun for a profile that starts servers. JVMs get a small heap and no warm-up.
func newLightRun(t *testing.T, workload, profile string, args ...string) *command {
	if !strings.HasPrefix(profile, "rabbitmq") {
		args = append(args, "--set", "java.heap="+smallHeap, "--set", "java.warmUp=false")
	}
	c := newRun(t, workload, profile, args...)
	c.Env = append(c.Env, "JDK_JAVA_OPTIONS="+quickJIT)
	return c
}

func TestOtherSystemSmoke(t *testing.T) {
	eachSystem(t, func(t *testing.T, p *otherSystem) {
		c := newLightRun(t, smokeWorkload, p.system+"-single", "--set", "durability=fsync")
		c.run(0)
		if got := c.wantDelivered(2).Profile.Durability; got.Level != "fsync" || len(got.Settings) == 0 {
			t.Errorf("the run records the durability %+v", got)
		}
	})
}

func TestOtherSystemDoesNotStart(t *testing.T) {
	eachSystem(t, func(t *testing.T, p *otherSystem) {
		c := newLightRun(t, smokeWorkload, p.system+"-single", "--set", "broker."+p.badSetting+"="+badValue)
		c.run(1)
		if !strings.Contains(strings.ToLower(c.output.String()), badValue) {
			t.Error("the error lacks the cause from the server's log")
		}
	})
}

func TestOtherSystemIsMissing(t *testing.T) {
	eachSystem(t, func(t *testing.T, p *otherSystem) {
		c := newRun(t, smokeWorkload, p.system+"-single")
		hint := "Java"
		if p.system == "rabbitmq" {
			hint = "apt-get install rabbitmq-server"
		}
		c.Env = append(c.Env, "PATH=", "JAVA_HOME=")
		c.run(1, hint)
	})
}

// testExternal runs the external profile with TLS and a login, beside a topic and a group of somebody else's that have
// the names of the workload's.
func testExternal(t *testing.T, p *otherSystem, r *relay) {
	f := &fixture{T: t, subject: p.subject(t, r, nil), topic: "orders"}
	f.driver, f.admin = f.login(password)
	f.createTopic(2, driver.TypeNormal)
	foreign := driver.ConsumerConfig{Group: "billing", Topic: f.topic, Tags: "*", Threads: 1}
	_, err := f.admin.(driver.Provisioner).CreateGroup(t.Context(), groupOf(foreign))
	harness.Must(t, err)
	f.newProducer(driver.ProducerConfig{}).sendAll("foreign")

	certificate, ca := newCertificate(t)
	r.tls.Store(&tls.Config{Certificates: []tls.Certificate{certificate}})
	external := func(t *testing.T, password, ca string) *command {
		c := newRun(t, smokeWorkload, p.system+"-external", "--endpoint", r.address(),
			"--set", "accessKey="+user, "--set", "tls=true", "--set", "tlsCA="+ca)
		c.Env = append(c.Env, "RMQBENCH_SECRET_KEY="+password)
		return c
	}
	t.Run("run", func(t *testing.T) {
		c := external(t, password, ca)
		c.run(0)
		c.wantDelivered(2)
	})
	t.Run("wrong password", func(t *testing.T) { external(t, "wrong", ca).run(2, "authentication failed") })
	t.Run("unknown authority", func(t *testing.T) {
		_, other := newCertificate(t)
		external(t, password, other).run(2, "certificate")
	})
	r.tls.Store(nil)
	f.join(foreign).want("foreign")
}

// newCertificate returns a self-signed certificate for 127.0.0.1, and the name of a PEM file with it.
func newCertificate(t *testing.T) (tls.Certificate, string) {
	public, private, err := ed25519.GenerateKey(nil)
	harness.Must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	harness.Must(t, err)
	file := filepath.Join(t.TempDir(), "ca.pem")
	harness.Must(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, file
}
