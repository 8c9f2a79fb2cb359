package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"io/fs"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/cli"
	"rmqbench/results"
)

// The test binary also serves as the nodes, the echo server of a calibration, and the cluster daemon.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && os.Args[1] == "node" {
		os.Exit(cli.Run(context.Background(), os.Args[2:], os.Stdout, os.Stderr))
	}
	if len(os.Args) > 1 && slices.Contains([]string{"echo", "cluster", "generator", "report"}, os.Args[1]) {
		os.Exit(processState().main(context.Background()))
	}

	_ = flag.Set("test.parallel", "12") // the tests mostly wait
	code := m.Run()
	removeTempFiles()
	os.Exit(code)
}

// execute runs a whole command in this process.
func execute(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	return executeWith(t, nil, args...)
}

// executeWith is execute with environment variables.
func executeWith(t *testing.T, env map[string]string, args ...string) (stdout, stderr string, code int) {
	t.Helper()

	var out, errs bytes.Buffer
	s := &state{
		args: args, getenv: func(key string) string { return env[key] }, stdout: &out, stderr: &errs,
		signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
		exit:    func(int) { t.Error("the process was ended under its commands") },
	}

	code = s.main(t.Context())
	return out.String(), errs.String(), code
}

func TestCommands(t *testing.T) {
	t.Parallel()

	tests := []struct {
		args           []string
		code           int
		stdout, stderr string
	}{
		{nil, 0, "rmqbench run flashsale.yaml", ""},
		{[]string{"help"}, 0, "validate", ""},
		{[]string{"--version"}, 0, "rmqbench version", ""},
		{[]string{"completion", "bash"}, 0, "rmqbench", ""},
		{[]string{"completion"}, 0, "zsh", ""},
		{[]string{"completion", "foo"}, 2, "", `unknown command "foo"`},
		{[]string{"50%d"}, 2, "", `unknown command "50%d"`},
		{[]string{"workloads"}, 0, "flashsale.yaml", ""},
		{[]string{"list"}, 0, "go-single", ""},
		{[]string{"list", "--json"}, 0, `{"name":"external"`, ""},
		{[]string{"run", "smoke", "--namesrv", "--driver", "wire"}, 2, "", "--namesrv needs a value"},
		{[]string{"list", "x"}, 2, "", `takes no argument, found "x"`},
		{[]string{"version"}, 0, runtime.GOOS + "/" + runtime.GOARCH, ""},
		{[]string{"rnu", "smoke.yaml", "--profile", "go-single"}, 2, "", "did you mean run?"},
		{[]string{"smoke.yaml"}, 2, "", "did you mean run smoke.yaml?"},
		{[]string{"cluster", "stauts"}, 2, "", "did you mean status?\nType `rmqbench help cluster`"},
		{[]string{"help", "cluster", "stop"}, 2, "", "did you mean down?"},
		{[]string{"run", "--profiel", "x"}, 2, "", "did you mean --profile?"},
		{[]string{"run", "-profile=x"}, 2, "", "did you mean --profile?"},
		{[]string{"run", "smoke.yaml", "-q", "-v"}, 2, "", "verbose"},
		{[]string{"validate", "smoke.yaml", "steady.yaml"}, 0, "smoke.yaml: valid\nsteady.yaml: valid\n", ""},
		{[]string{"validate", "testdata/refused-sql.yaml", "none.yaml", "smoke.yaml"}, 2, "\nsmoke.yaml: valid\n", "2 of 3 workloads"},
		{[]string{"validate", "smoke.yaml", "testdata/refused-sql.yaml", "--json"}, 2,
			`"file":"testdata/refused-sql.yaml","errors":[{`, "1 of 2"},
		{[]string{"validate", "none.yaml", "smoke.yaml", "--json"}, 2, `{"valid":false,"file":"none.yaml","error":"`, "1 of 2"},
		{[]string{"ru"}, 2, "", "did you mean run?"},
		{[]string{"run", "--frobnicate"}, 2, "", "unknown flag: --frobnicate; `rmqbench run --help` lists the flags"},
		{[]string{"run", "smoke.yaml", "--namesrvAddr", "10.0.0.1:9876"}, 2, "",
			"give the address of your cluster with --namesrv HOST:PORT; `rmqbench run --help`"},
		{[]string{"run", "smoke.yaml", "--profile", "go-single", "--set", "namesrv=10.0.0.1:9876"}, 2, "",
			"namesrv applies only to external clusters (--profile external), not to profile go-single"},
		{[]string{"run", "smoke.yaml", "--repeat", "x"}, 2, "", "--repeat x: want a whole number; `rmqbench run --help`"},
		{[]string{"run", "smoke.yaml", "--data", "main.go"}, 2, "", "--data main.go is a file"},
		{[]string{"run", "smoke.yaml", "--on", "docker"}, 2, "", "local or kubernetes"},
		{[]string{"run", "smoke.yaml", "--repeat", "0"}, 2, "", "--repeat wants"},
		{[]string{"run", "smoke.yaml", "--resume"}, 2, "", "--repeat N and the --out"},
		{[]string{"run", "smoke.yaml", "--driver", "x"}, 2, "", "want one of client-go, client-java, wire"},
		{[]string{"run", "smoke.yaml", "--generators", "0"}, 2, "", "from 1 to 1000"},
		{[]string{"run", "smoke.yaml", "--metrics", "nowhere:x"}, 2, "", "--metrics nowhere:x"},
		{[]string{"run", "smoke.yaml", "--dry-run", "--metrics", "foo"}, 2, "", "--metrics foo: want HOST:PORT"},
		{[]string{"run", "smoke.yaml", "--dry-run", "--metrics", ":0"}, 0, "Nothing was started", ""},
		{[]string{"run", "smoke.yaml", "--quiet=x"}, 2, "", "--quiet x: want true or false"},
		{[]string{"compare", "smoke.yaml", "--cool-down", "x"}, 2, "", "--cool-down x: want a time such as 30s"},
		{[]string{"gate", "--help"}, 0, "--markdown[=FILE]  ", ""},
		{[]string{"run", "smoke.yaml", "--dry-run"}, 0, "Cluster: go-single, go nodes that are started for it", ""},
		{[]string{"run", "smoke.yaml", "--dry-run"}, 0, "Results: results/runs/<UTC time>-smoke-go-single\n", ""},
		{[]string{"run", "smoke.yaml", "--dry-run", "--json", "--out", "x", "--repeat", "2"}, 0,
			`"out":"x, one directory for each of 2 runs"`, ""},
		{[]string{"validate", "smoke.yaml", "--profile", "external", "--driver", "wire"}, 0, "fulfilment", ""},
		{[]string{"validate", "smoke.yaml", "--driver", "x"}, 2, "", "no driver"},
		{[]string{"generator"}, 2, "", "want --coordinator HOST:PORT"},
		{[]string{"__complete", "run", "fl"}, 0, "flashsale.yaml\t", "Completion ended"},
		{[]string{"__complete", "run", "smoke.yaml", "--driver", ""}, 0, "client-go\nclient-java\nwire\n", "Completion ended"},
		{[]string{"__complete", "compare", "fl"}, 0, "flashsale.yaml\t", "Completion ended"},
		{[]string{"__complete", "validate", "smoke.yaml", "--profile", "go"}, 0, "go-single\t", "Completion ended"},
		{[]string{"__complete", "list", "--"}, 0, "--json", "Completion ended"},
		{[]string{"validate", "smoke.yaml"}, 0, "fulfilment", ""},
		{[]string{"validate", "pop.yaml"}, 0,
			"consumer group `workers` needs pop consumers, which the driver client-go does not offer", ""},
		{[]string{"validate", "chaos.yaml"}, 0, "a fault was left out: kill controller leader: go-single has 0 controllers", ""},
		{[]string{"validate", "failover.yaml"}, 0, "no replica takes over from a master on go-single", ""},
		{[]string{"validate", "smoke.yaml", "--json"}, 0, `{"valid":true,"plan":{`, ""},
		{[]string{"validate", "smoke.yaml", "--set", "seed=x", "--json"}, 2, `"errors":[{`, ""},
		{[]string{"validate", "smoke.yaml", "--set", "seed=x"}, 2, "", "--set seed=x"},
		{[]string{"validate", "testdata/refused-sql.yaml"}, 2, "",
			"refused-sql.yaml:4:22: brokers reject this expression: Encountered \" \"=\" \"= \"\" at line 1, column 9."},
		{[]string{"run", "testdata/refused-sql.yaml"}, 2, "", "nothing was started"},
		{[]string{"validate"}, 2, "", "want WORKLOAD"},
		{[]string{"frobnicate"}, 2, "", "rmqbench help"},
		{[]string{"node", "frobnicate"}, 2, "", "frobnicate"},
		{[]string{"report", "/nonexistent"}, 2, "", "/nonexistent"},
		{[]string{"compare", "a"}, 2, "", "neither a run nor a workload"},
		{[]string{"run", "smoke.yaml", "--profile", "x"}, 2, "", "no profile"},
	}
	for _, tt := range tests {
		t.Run(strings.Join(tt.args, " "), func(t *testing.T) {
			t.Parallel()
			stdout, stderr, code := execute(t, tt.args...)
			if code != tt.code || !strings.Contains(stdout, tt.stdout) || !strings.Contains(stderr, tt.stderr) {
				t.Errorf("exit code %d\nstdout: %s\nstderr: %s", code, stdout, stderr)
			}
			if tt.stderr == "" && stderr != "" {
				t.Errorf("standard error: %s", stderr)
			}
		})
	}
}

// closedPipe is a standard output whose reader has gone.
type closedPipe struct{}

func (closedPipe) Write([]byte) (int, error) {
	return 0, &fs.PathError{Op: "write", Path: "/dev/stdout", Err: syscall.EPIPE}
}

func TestBrokenPipe(t *testing.T) {
	t.Parallel()

	for _, args := range [][]string{{"list"}, {"export", goldenRun}, {"trend", goldenRun, "--json"}} {
		var output bytes.Buffer
		s := &state{args: args, getenv: func(string) string { return "" }, stdout: closedPipe{}, stderr: &output}
		if code := s.main(t.Context()); code != exitFailed || output.Len() > 0 {
			t.Errorf("%v: exit code %d, said %q", args, code, output.String())
		}
	}

	if isBrokenPipe(errors.Join(errors.New("the broker died"), syscall.EPIPE)) || isBrokenPipe(syscall.ENOSPC) {
		t.Error("another problem is kept quiet")
	}
}

func TestVerdictError(t *testing.T) {
	t.Parallel()

	missed := []results.Threshold{{Expression: "lost == 0", Actual: i18n.Plain("1")}}
	slow := []results.Threshold{{Expression: "rush.send.p99 <= 1ms", Actual: i18n.Plain("2ms"), ByGenerator: true}}
	open := []results.Threshold{
		{Expression: "lost == 0", Actual: i18n.Plain("0, but 1200 had not been consumed when the run ended"), Open: true},
	}
	tests := []struct {
		status results.Status
		missed []results.Threshold
		code   int
	}{
		{results.Valid, nil, 0},
		{results.Valid, missed, 99},
		{results.Invalid, missed, 99}, // a lost message is not noise
		{results.Invalid, slow, 98},
		{results.Invalid, open, 98},
		{results.Valid, open, 97},
		{results.Incomplete, open, 1},
		{results.Incomplete, missed, 99},
	}

	for _, tt := range tests {
		err := verdictError(&results.Run{Verdict: results.Verdict{Status: tt.status}, Thresholds: tt.missed})
		code := 0
		if e := new(exitError); errors.As(err, &e) {
			code = e.code
		}
		if code != tt.code {
			t.Errorf("%s with %d missed thresholds: exit code %d, want %d", tt.status, len(tt.missed), code, tt.code)
		}
	}
}

// The first signal cancels the run. A second Ctrl-C aborts it, and then ends the process.
func TestInterrupts(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2)
		exited := make(chan int, 1)
		var stderr bytes.Buffer
		s := &state{
			stderr:  &stderr,
			signals: func() (<-chan os.Signal, func()) { return signals, func() {} },
			exit:    func(code int) { exited <- code },
		}

		i := s.newInterrupts(t.Context())
		i.listen()
		signals <- os.Interrupt
		<-i.ctx.Done()
		synctest.Wait()
		if cause := context.Cause(i.ctx); cause.Error() != "interrupted by Ctrl-C" || i.abort.Err() != nil ||
			!strings.Contains(stderr.String(), "Stopping") {
			t.Errorf("after one: cause %v, hard %v, said %q", cause, i.abort.Err(), &stderr)
		}

		signals <- syscall.SIGHUP
		signals <- syscall.SIGTERM
		synctest.Wait()
		if i.abort.Err() != nil {
			t.Error("another signal is taken for a second Ctrl-C")
		}

		signals <- os.Interrupt
		<-i.abort.Done()
		if code := <-exited; code != exitFailed {
			t.Errorf("exit code %d", code)
		}

		i.release()
	})
}

// SIGTERM ends the load of a drill however often it comes. Only Ctrl-C then stops the run.
func TestSIGTERMEndsLoadOfDrill(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 2)
		s := &state{stderr: io.Discard, signals: func() (<-chan os.Signal, func()) { return signals, func() {} }}

		i := s.newInterrupts(t.Context())
		i.listen()
		defer i.release()
		i.drilling.Store(true)

		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		synctest.Wait()
		if i.loadEnded.Err() == nil || i.ctx.Err() != nil {
			t.Errorf("the load has ended: %v; the run was stopped: %v", i.loadEnded.Err(), i.ctx.Err())
		}

		signals <- os.Interrupt
		<-i.ctx.Done()
	})
}

// The process waits for the registered cleanup, however long it takes.
func TestCleanupBeforeExit(t *testing.T) {
	t.Parallel()

	for _, third := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			signals := make(chan os.Signal, 2)
			exited := make(chan int, 1)
			undone := make(chan struct{})

			s := &state{
				stderr:  io.Discard,
				signals: func() (<-chan os.Signal, func()) { return signals, func() {} },
				exit:    func(code int) { exited <- code },
			}

			i := s.newInterrupts(t.Context())
			i.listen()
			defer i.release()

			i.BeforeExit(func() { <-undone })
			signals <- os.Interrupt
			signals <- os.Interrupt
			time.Sleep(time.Hour)
			signals <- syscall.SIGHUP // the terminal is closed meanwhile
			time.Sleep(time.Hour)
			if len(exited) > 0 {
				t.Error("the process has ended before")
			}
			if third {
				signals <- os.Interrupt
				<-exited
			}

			close(undone)
			if !third {
				<-exited
			}
		})
	}
}

func TestReleasedInterrupts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &state{signals: func() (<-chan os.Signal, func()) { return make(chan os.Signal), func() {} }}
		i := s.newInterrupts(t.Context())
		i.listen()
		i.release()
		synctest.Wait() // its goroutine has ended, or synctest.Test would say so
	})
}

// Every command has help with an example.
func TestHelp(t *testing.T) {
	t.Parallel()

	for _, cmd := range newRoot(&state{}).Commands() {
		if cmd.Hidden || cmd.Name() == "help" || cmd.Name() == "completion" {
			continue
		}
		stdout, stderr, code := execute(t, cmd.Name(), "--help")
		if code != 0 || stderr != "" || !strings.Contains(stdout, "Examples:\n  rmqbench "+cmd.Name()) {
			t.Errorf("%s: exit code %d, %s%s", cmd.Name(), code, stdout, stderr)
		}
	}
}

func TestMetricsAddressTaken(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	out := t.TempDir() + "/run"
	_, stderr, code := execute(t, "run", "smoke.yaml", "--metrics", l.Addr().String(), "--out", out)
	if code != exitUsage || !strings.Contains(stderr, "address already in use; choose another") {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	if isDir(out) {
		t.Error("something was begun")
	}
}
