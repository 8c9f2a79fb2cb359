package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
)

// session is one Java cluster and the traffic to it.
type session struct {
	dist           *javadist.Distribution
	work, encoding string
	settings       string // of the broker, beside the usual ones
	log            io.Writer
	rec            *recorder

	namesrv, broker string // the addresses of the proxies
	nodes           sync.WaitGroup
	listeners       []net.Listener
}

func (s *session) run(ctx context.Context) error {
	ctx, stopNodes := context.WithCancel(ctx)
	defer s.close()
	defer stopNodes()

	s.rec.label.Store("java broker")
	if err := s.startNamesrv(ctx); err != nil {
		return err
	}
	if err := s.startBroker(ctx); err != nil {
		return err
	}

	steps := []struct {
		label string
		do    func(context.Context) error
	}{
		{"capture", s.runRaw},
		{"client-go", s.runClientGo},
		{"java client", func(ctx context.Context) error { return s.runDriver(ctx, "client") }},
		{"java client 4", func(ctx context.Context) error {
			return s.runDriver(ctx, "client", "-Dorg.apache.rocketmq.client.sendSmartMsg=false")
		}},
		{"mqadmin", func(ctx context.Context) error { return s.runDriver(ctx, "admin") }},
	}
	for _, step := range steps {
		fmt.Println(s.encoding, step.label)
		s.rec.label.Store(step.label)
		if err := step.do(ctx); err != nil {
			return fmt.Errorf("%s: %w", step.label, err)
		}
	}

	return nil
}

func (s *session) startNamesrv(ctx context.Context) error {
	port, err := profiles.ReservePort(profiles.RoleNameServer)
	if err != nil {
		return err
	}

	conf := fmt.Sprintf("listenPort=%d\nbindAddress=127.0.0.1\n", port)
	if err := s.startNode(ctx, profiles.RoleNameServer, conf); err != nil {
		return err
	}

	s.namesrv, err = s.startProxy("java namesrv", fmt.Sprintf("127.0.0.1:%d", port), "127.0.0.2:0")
	return err
}

// startBroker starts the broker with the proxy at the same port of the next address.
func (s *session) startBroker(ctx context.Context) error {
	port, err := profiles.ReservePort(profiles.RoleBroker)
	if err != nil {
		return err
	}

	local := fmt.Sprintf("127.0.0.1:%d", port)
	if s.broker, err = s.startProxy("java broker", local, fmt.Sprintf("127.0.0.2:%d", port)); err != nil {
		return err
	}

	conf := fmt.Sprintf("listenPort=%d\nbindAddress=127.0.0.1\nbrokerIP1=127.0.0.2\nbrokerIP2=127.0.0.2\n"+
		"namesrvAddr=%s\nbrokerClusterName=DefaultCluster\nbrokerName=broker-a\nbrokerId=0\n"+
		"mappedFileSizeCommitLog=67108864\nenablePropertyFilter=true\nlongPollingEnable=true\n%s", port, s.namesrv, s.settings)
	if err := s.startNode(ctx, profiles.RoleBroker, conf); err != nil {
		return err
	}
	return waitFor(ctx, "registration of the broker", s.registered)
}

// startProxy starts a proxy for target at addr, and returns its address.
func (s *session) startProxy(name, target, addr string) (string, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return "", err
	}
	s.listeners = append(s.listeners, l)
	p := &proxy{name: name, target: target, rec: s.rec}
	go p.serve(l)
	return l.Addr().String(), nil
}

// startNode starts a Java server and waits for its ready line. The server runs until ctx ends.
func (s *session) startNode(ctx context.Context, name, conf string) error {
	file, err := s.writeFile(name, name+".conf", []byte(conf))
	if err != nil {
		return err
	}

	cmd := s.java(ctx, filepath.Dir(file), nil, javadist.MainClass(name), "-c", file)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = 20 * time.Second
	cmd.Stderr = s.log
	output, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return err
	}

	var ready atomic.Bool
	s.nodes.Go(func() {
		for lines := bufio.NewScanner(io.TeeReader(output, s.log)); lines.Scan(); {
			if strings.Contains(lines.Text(), "boot success") {
				ready.Store(true)
			}
		}
		_ = cmd.Wait() // a node ends by a signal
	})
	return waitFor(ctx, "the start of the "+name, ready.Load)
}

// java returns a Java process that encodes headers in the encoding of the session.
func (s *session) java(ctx context.Context, dir string, options []string, args ...string) *exec.Cmd {
	all := append([]string{"-Duser.home=" + dir, "-Drocketmq.serialize.type=" + s.encoding, "-Xms512m", "-Xmx1g"},
		s.dist.ModuleFlags()...)
	all = append(append(all, options...), "-cp", s.dist.Classpath)
	cmd := exec.CommandContext(ctx, s.dist.Java, append(all, args...)...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+dir)
	return cmd
}

// runDriver runs Driver.java in a mode.
func (s *session) runDriver(ctx context.Context, mode string, options ...string) error {
	source, err := s.writeFile("driver", "Driver.java", driverSource)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()

	cmd := s.java(ctx, filepath.Dir(source), options, source, mode, s.namesrv, s.broker)
	cmd.Stdout = s.log
	cmd.Stderr = s.log
	return cmd.Run()
}

// writeFile writes a file in a subdirectory of the session, and returns its path.
func (s *session) writeFile(dir, name string, content []byte) (string, error) {
	path := filepath.Join(s.work, dir, name)
	return path, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, content, 0o644))
}

// close keeps the proxies open until the nodes have ended, so that their last requests are recorded.
func (s *session) close() {
	s.nodes.Wait()
	for _, l := range s.listeners {
		l.Close()
	}
}

func waitFor(ctx context.Context, what string, ok func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	for tick := time.NewTicker(200 * time.Millisecond); !ok(); {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, ctx.Err())
		}
	}

	return nil
}
