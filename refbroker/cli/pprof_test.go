package cli

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"
)

var pprofURL = regexp.MustCompile(`url=http://(127\.0\.0\.1:\d+)/debug/pprof/`)

func TestPprofOnEveryNode(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t, "pprof=0"))
	defer ns.stop()

	if pprofURL.MatchString(ns.stderr.String()) {
		t.Errorf("profiles are served without the flag: %s", ns.stderr)
	}

	for _, cmd := range newRoot().Commands() {
		if isNode := cmd.Name() != "store" && cmd.Name() != "ready"; isNode != (cmd.Flags().Lookup("pprof") != nil) {
			t.Errorf("%s: --pprof belongs to the nodes", cmd.Name())
		} else if isNode {
			var stderr bytes.Buffer
			code := Run(t.Context(), []string{cmd.Name(), "--pprof", ns.addr()}, io.Discard, &stderr)
			if code != exitUsage || !strings.Contains(stderr.String(), "--pprof "+ns.addr()) {
				t.Errorf("%s with a port in use: exit code %d, %s", cmd.Name(), code, &stderr)
			}
		}
	}
}

func TestPprofEndpoint(t *testing.T) {
	t.Parallel()

	ns := startNode(t, "namesrv", "-c", namesrvConf(t), "--pprof", ":0")
	match := pprofURL.FindStringSubmatch(ns.stderr.String())
	if match == nil {
		t.Fatalf("the endpoint is not on loopback: %s", ns.stderr)
	}

	host := "localhost"

	// get half-closes its request, as `rmqbench run --pprof` does to end a CPU profile.
	get := func(path string) (status int, body []byte) {
		conn, err := net.Dial("tcp", match[1])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprintf(conn, "GET /debug/pprof/%s HTTP/1.1\r\nHost: %s\r\n\r\n", path, host)
		conn.(*net.TCPConn).CloseWrite()
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		if body, err = io.ReadAll(resp.Body); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, body
	}
	for _, path := range []string{"heap", "goroutine", "profile?seconds=3600"} {
		if status, body := get(path); status != http.StatusOK || !bytes.HasPrefix(body, []byte("\x1f\x8b")) {
			t.Errorf("%s: status %d, %.100q", path, status, body)
		}
	}

	if status, body := get("cmdline"); status != http.StatusNotFound {
		t.Errorf("cmdline: status %d, %q", status, body)
	}

	for name, want := range map[string]int{
		match[1]: 200, "[::1]:1": 200, "evil.example": 403, "localhost.evil.example": 403, "10.0.0.1": 403, "": 403,
	} {
		host = name
		if status, _ := get("heap"); status != want {
			t.Errorf("Host %q: status %d, want %d", host, status, want)
		}
	}

	if code := ns.stop(); code != exitOK {
		t.Errorf("exit code %d: %s", code, ns.stderr)
	}
}
