//go:build browser

// Package browser tests the pages of rmqbench in headless Chromium; `make test-browser` runs it. The tests share one
// browser and run one after the other, because only the tab in front is drawn. They wait for conditions, never for a time.
package browser

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"sync"
	"testing"
	"time"

	"rmqbench/test/internal/harness"

	"github.com/chromedp/chromedp"
)

// patience is how long a test may wait in all. It only ends a test that has failed.
const patience = 3 * time.Minute

var browser context.Context // the parent of all tabs

func TestMain(m *testing.M) {
	if err := runTests(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runTests(m *testing.M) error {
	chromium, err := findChromium()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "browser-test-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	// The default options turn background networking off, and the sandbox too if this is root.
	allocator, stop := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(chromium), chromedp.DisableGPU, chromedp.StartTimeout(patience),
		chromedp.Flag("disable-component-update", true), chromedp.Env("TMPDIR="+dir), // a killed browser leaves files there
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	defer stop() // waits until the browser has exited
	var closeBrowser func()
	browser, closeBrowser = chromedp.NewContext(allocator)
	defer closeBrowser()
	if err := chromedp.Do(browser); err != nil {
		return fmt.Errorf("starting %s: %w", chromium, err)
	}
	m.Run()
	return nil
}

func findChromium() (string, error) {
	names := []string{"chromium", "chromium-browser", "google-chrome", "chrome"}
	if name := os.Getenv("CHROMIUM"); name != "" {
		names = []string{name}
	}

	for _, name := range names {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}

	return "", fmt.Errorf("the browser tests need Chromium, and found none of %q: install it with "+
		"`apt-get install chromium`, or set CHROMIUM to the path of the program", names)
}

// command returns rmqbench in English, with dir as its working directory.
func command(ctx context.Context, t *testing.T, dir string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, harness.Program(t, "rmqbench"), args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "LC_ALL=C", "NAMESRV_ADDR=", "GITHUB_ACTIONS=", "GITHUB_STEP_SUMMARY=")
	return cmd
}

// rmqbench runs a command that has to end with the exit code.
func rmqbench(t *testing.T, dir string, code int, args ...string) {
	t.Helper()
	cmd := command(t.Context(), t, dir, args...)
	if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != code {
		t.Fatalf("rmqbench %v: %v, want exit code %d\n%s", args, err, code, out)
	}
}

var pageAddress = regexp.MustCompile(`http://127\.0\.0\.1:\d+`)

// serve starts a command that serves the ui, and returns the address that it prints. interrupt is like Ctrl-C, and
// returns when the command has exited.
func serve(t *testing.T, dir string, args ...string) (address string, interrupt func()) {
	t.Helper()

	ctx, cancel := context.WithTimeout(context.Background(), patience)
	cmd := command(ctx, t, dir, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = patience
	stderr, err := cmd.StderrPipe()
	if err = errors.Join(err, cmd.Start()); err != nil {
		cancel()
		t.Fatal(err)
	}

	output := ""
	lines := bufio.NewReader(stderr)
	done := make(chan struct{})

	for err == nil && address == "" {
		var line string
		line, err = lines.ReadString('\n')
		output += line
		address = pageAddress.FindString(line)
	}

	go func() {
		defer close(done)
		rest, _ := io.ReadAll(lines)
		output += fmt.Sprint(string(rest), cmd.Wait())
	}()

	interrupt = sync.OnceFunc(func() {
		cancel()
		<-done
	})
	t.Cleanup(func() {
		interrupt()
		if t.Failed() {
			t.Logf("rmqbench %v:\n%s", args, output)
		}
	})

	if address == "" {
		t.Fatal("rmqbench printed no address")
	}
	return address, interrupt
}
