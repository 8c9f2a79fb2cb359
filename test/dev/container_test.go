//go:build java

package dev_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"

	"rmqbench/test/internal/harness"
)

// innerHost is where the process of a container listens. Clients know only 127.0.0.1, so they cannot bypass the
// forwarders: an inner port in a route is a refused connection.
const innerHost = "127.0.0.2"

// container stands in for a container of the image refbroker-dev: a process behind a TCP forwarder for each exposed port.
type container struct {
	t     *testing.T
	stage string                  // of deploy/Dockerfile
	outer map[string]net.Listener // by exposed port
	inner map[string]string       // the address at which the process listens in place of an exposed port
}

func newContainer(t *testing.T) *container {
	probe, err := net.Listen("tcp", innerHost+":0")
	if err != nil {
		t.Skipf("this machine has no second loopback address: %v", err)
	}

	harness.Must(t, probe.Close())
	text, err := os.ReadFile("../../deploy/Dockerfile")
	harness.Must(t, err)

	c := &container{
		t: t, stage: regexp.MustCompile(`(?s)AS dev\n.*?\n\n`).FindString(string(text)), outer: map[string]net.Listener{},
	}
	for port := range strings.FieldsSeq(c.instruction("EXPOSE")) {
		c.outer[port], err = net.Listen("tcp", "127.0.0.1:0")
		harness.Must(t, err)
		t.Cleanup(func() { c.outer[port].Close() })
	}

	return c
}

// instruction returns the arguments of the image's instruction that a pattern matches.
func (c *container) instruction(pattern string) string {
	return regexp.MustCompile(`(?m)^` + pattern + ` (.*)$`).FindStringSubmatch(c.stage)[1]
}

// execForm returns the command of an instruction such as ENTRYPOINT.
func (c *container) execForm(pattern string) (args []string) {
	harness.Must(c.t, json.Unmarshal([]byte(c.instruction(pattern)), &args))
	return args
}

// start runs the image's entrypoint with its environment and env, publishes some ports, and runs the health check.
func (c *container) start(env, published []string) {
	entrypoint := c.execForm("ENTRYPOINT")
	cmd := exec.Command(harness.Program(c.t, entrypoint[0]), append(entrypoint[1:], "--free-ports", "--host", innerHost)...)
	cmd.Env = append(append(strings.Fields(c.instruction("ENV")), env...), "TMPDIR="+c.t.TempDir())

	banner := harness.Start(c.t, cmd).Await(bannerPattern)
	c.inner = map[string]string{"9876": banner[1], "10911": banner[2], "8081": banner[3], "9880": banner[4]}
	for _, port := range published {
		go forward(c.outer[port], c.inner[port])
	}

	if out, err := c.command(append(c.execForm("HEALTHCHECK .* CMD"), "--url",
		"http://127.0.0.1:9880/ready")).CombinedOutput(); err != nil {
		c.t.Errorf("the health check has failed: %v\n%s", err, out)
	}
}

// command prepares a program of the image, with the loopback addresses in args replaced by those of the process.
func (c *container) command(args []string) *exec.Cmd {
	cmd := exec.Command(harness.Program(c.t, args[0]))
	for _, arg := range args[1:] {
		for port, addr := range c.inner {
			arg = strings.ReplaceAll(arg, "127.0.0.1:"+port, addr)
		}
		cmd.Args = append(cmd.Args, arg)
	}
	return cmd
}

// forward connects the clients of a listener to addr until the listener is closed.
func forward(l net.Listener, addr string) {
	pipe := func(to, from net.Conn) {
		defer to.Close()
		io.Copy(to, from)
	}

	for in, err := l.Accept(); err == nil; in, err = l.Accept() {
		if out, err := net.Dial("tcp", addr); err != nil {
			in.Close()
		} else {
			go pipe(in, out)
			go pipe(out, in)
		}
	}
}

// serveDockerAPI serves as much of Docker's Engine API as Testcontainers needs to run c, and returns DOCKER_HOST.
func serveDockerAPI(c *container) string {
	type object = map[string]any
	var mu sync.Mutex

	var created struct {
		Image      string
		Env        []string
		HostConfig struct{ PortBindings object }
	}

	var execution struct{ Cmd []string }
	exitCode := 0
	ports := object{}
	mux := http.NewServeMux()
	handle := func(method, path string, respond func(http.ResponseWriter, *json.Decoder) any) {
		mux.HandleFunc(method+" /{version}"+path, func(w http.ResponseWriter, r *http.Request) {
			mu.Lock()
			defer mu.Unlock()
			if body := respond(w, json.NewDecoder(r.Body)); body != nil {
				json.NewEncoder(w).Encode(body)
			}
		})
	}

	for route, body := range map[string]any{
		"GET /_ping":                            nil,
		"GET /info":                             object{"ServerVersion": "28.0.0", "MemTotal": 1 << 30},
		"GET /version":                          object{"Version": "28.0.0", "ApiVersion": "1.48"},
		"GET /images/json":                      []object{{"RepoTags": []string{"refbroker-dev:latest"}}},
		"GET /images/refbroker-dev:latest/json": object{"Id": "image", "Created": "2026-01-01T00:00:00Z"},
		"GET /containers/json":                  []object{},
		"GET /networks":                         []object{},
		"GET /volumes":                          object{"Volumes": []object{}},
		"GET /containers/c/logs":                nil,
		"POST /containers/c/kill":               nil, // the process ends with the test
		"DELETE /containers/c":                  nil,
	} {
		method, path, _ := strings.Cut(route, " ")
		handle(method, path, func(http.ResponseWriter, *json.Decoder) any { return body })
	}

	handle("POST", "/containers/create", func(_ http.ResponseWriter, request *json.Decoder) any {
		if err := request.Decode(&created); err != nil || created.Image != "refbroker-dev:latest" {
			c.t.Errorf("a container of %q: %v", created.Image, err)
		}
		return object{"Id": "c"}
	})

	handle("POST", "/containers/c/start", func(http.ResponseWriter, *json.Decoder) any {
		var published []string
		for key := range created.HostConfig.PortBindings {
			port := strings.TrimSuffix(key, "/tcp")
			published = append(published, port)
			ports[key] = []object{{"HostIp": "127.0.0.1", "HostPort": fmt.Sprint(c.outer[port].Addr().(*net.TCPAddr).Port)}}
		}
		c.start(created.Env, published)
		return nil
	})

	handle("GET", "/containers/c/json", func(http.ResponseWriter, *json.Decoder) any {
		return object{
			"Id": "c", "Name": "/c", "Config": object{}, "NetworkSettings": object{"Ports": ports},
			"State": object{"Running": true, "Status": "running", "StartedAt": "2026-01-01T00:00:00Z"},
		}
	})

	handle("POST", "/containers/c/exec", func(_ http.ResponseWriter, request *json.Decoder) any {
		request.Decode(&execution)
		return object{"Id": "e"}
	})

	handle("POST", "/exec/e/start", func(w http.ResponseWriter, _ *json.Decoder) any {
		cmd := c.command(execution.Cmd)
		out, _ := cmd.CombinedOutput() // the exit code reports a failure
		exitCode = cmd.ProcessState.ExitCode()
		const stderr = 2
		w.Write(bytes.Join([][]byte{binary.BigEndian.AppendUint32([]byte{stderr, 0, 0, 0}, uint32(len(out))), out}, nil))
		return nil
	})

	handle("GET", "/exec/e/json", func(http.ResponseWriter, *json.Decoder) any { return object{"ExitCode": exitCode} })
	server := httptest.NewServer(mux)
	c.t.Cleanup(server.Close)
	return "tcp://" + server.Listener.Addr().String()
}
