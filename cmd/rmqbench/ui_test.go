package main

import (
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pageOpener calls open with the first URL that is written to it, before the command goes on.
type pageOpener struct{ open func(url string) }

func (p *pageOpener) Write(b []byte) (int, error) {
	if url := regexp.MustCompile(`http://\S+`).Find(b); url != nil && p.open != nil {
		p.open(string(url))
		p.open = nil
	}
	return len(b), nil
}

// The page of a series ends with the verdict of its last run, and the command does not wait for the browser to leave.
func TestRunWithUI(t *testing.T) {
	t.Parallel()
	events := make(chan string, 1)
	s := &state{getenv: func(string) string { return "" }, stdout: io.Discard,
		signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
		args: []string{"run", "--ui=127.0.0.1:0", "--repeat", "2", "--rate", "100/s", "--duration", "100ms", "--group", "none", "--quiet",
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

func TestUIUsageErrors(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for args, want := range map[string]string{
		"ui nowhere":                              "nowhere is not a directory",
		"run smoke --ui :8080":                    "--ui=:8080",
		"ui --listen 8080":                        "want HOST:PORT",
		"run smoke --ui=" + taken.Addr().String(): "choose another address",
	} {
		if _, stderr, code := execute(t, strings.Fields(args)...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}
