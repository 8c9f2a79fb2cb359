package profiles

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"sync"
)

// startAll starts the nodes in waves, because nodes register with those of earlier
// waves. If a name server started after the brokers, it could take up to 30 s until it
// knows them. The same holds for a slave that starts before its master is known.
func (c *cluster) startAll(ctx context.Context) error {
	if err := c.seat(); err != nil {
		return err
	}
	for _, wave := range c.waves() {
		if err := c.startWave(ctx, wave); err != nil {
			return err
		}
		if err := c.settle(ctx, wave); err != nil {
			return err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.seats {
		p := s.proc
		c.watchers.Go(func() { c.watch(p) })
	}
	return nil
}

// seat creates a seat for every node. The controllers' ports are chosen now, because
// each controller has to know all of them when it starts.
func (c *cluster) seat() error {
	for _, spec := range c.profile.Nodes {
		c.seats = append(c.seats, &seat{spec: spec, run: c.runs[c.profile.kindOf(&spec)], room: c.spawn})
	}
	for _, s := range c.seats {
		port, err := c.fixedPort(s)
		if err != nil {
			return err
		}
		if port == 0 {
			s.chosen = true
			if port, err = ReservePort(s.spec.Role); err != nil {
				return err
			}
		}
		s.at.port = port
	}
	return c.prepare()
}

// waves returns the seats in the order of their start: name servers, controllers, the
// first broker of each group, and the other replicas.
func (c *cluster) waves() [][]*seat {
	waves := [][]*seat{c.seatsOf(RoleNameServer), c.seatsOf(RoleController), nil, nil}
	first := map[string]*seat{}
	for _, s := range c.seatsOf(RoleBroker) {
		group := s.spec.Group()
		if known := first[group]; known == nil || known.isSlave() && !s.isSlave() {
			first[group] = s
		}
	}
	for _, s := range c.seatsOf(RoleBroker) {
		wave := 3
		if first[s.spec.Group()] == s {
			wave = 2
		}
		waves[wave] = append(waves[wave], s)
	}
	return waves
}

func (s *seat) isSlave() bool { return s.spec.Settings["brokerRole"] == roleSlave }

// startWave starts nodes at the same time. The first error ends the others.
func (c *cluster) startWave(ctx context.Context, wave []*seat) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		all   sync.WaitGroup
		once  sync.Once
		first error
	)
	for _, s := range wave {
		all.Go(func() {
			if err := c.startNode(ctx, s); err != nil {
				once.Do(func() { first = err; cancel() })
			}
		})
	}
	all.Wait()
	return first
}

// portTries bounds how often a node gets new ports because another process took the old
// ones.
const portTries = 5

// errLostPort says that another process took a port that other nodes know already.
var errLostPort = errors.New("its port was taken meanwhile")

func (c *cluster) startNode(ctx context.Context, s *seat) error {
	for try := 1; ; try++ {
		p, err := c.tryNode(ctx, s)
		if err == nil {
			return nil
		}
		lostRace := p != nil && p.log.says("address already in use", "Address already in use")
		switch {
		case !s.chosen || !lostRace || try == portTries:
			return err
		case s.spec.Role == RoleController:
			return fmt.Errorf("%w: %w", errLostPort, err)
		}
		ReleasePort(s.spec.Role, s.at.port)
		if s.at.port, err = ReservePort(s.spec.Role); err != nil {
			s.chosen = false
			return err
		}
	}
}

// fixedPort returns the port in the settings; 0 if there is none, so that any port will do.
func (c *cluster) fixedPort(s *seat) (int, error) {
	text, given := c.settingsOf(&s.spec)["listenPort"]
	if !given {
		return 0, nil
	}
	port, err := strconv.Atoi(text)
	if err != nil || port < 3 || port > 65534 {
		return 0, fmt.Errorf("%s: listenPort %q is not a port number", s.spec.Name, text)
	}
	if busy := busyPort(port, portOffsets[s.spec.Role]); busy != 0 {
		return 0, fmt.Errorf("%s cannot start: port %d is in use by another process; stop that one, or leave listenPort out and let free ports be chosen", s.spec.Name, busy)
	}
	return port, nil
}

// tryNode starts one node and waits until it is ready. After an error the node has
// ended; tryNode still returns its process if there was one.
func (c *cluster) tryNode(ctx context.Context, s *seat) (*process, error) {
	if err := c.configure(s); err != nil {
		return nil, err
	}
	c.mu.Lock()
	p, err := c.begin(s, false)
	if err == nil {
		s.proc = p
	}
	c.mu.Unlock()
	if err != nil {
		return nil, err
	}
	return p, c.awaitReady(ctx, s, p)
}

// awaitReady returns when the process is ready or has ended.
func (c *cluster) awaitReady(ctx context.Context, s *seat, p *process) error {
	ready, _ := s.run.bounds()
	err := p.awaitReady(ctx, ready)
	if err != nil {
		over, cancel := context.WithCancel(context.Background())
		cancel()
		p.stop(over, 0)
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p.node.Boot = p.log.readyAt.Sub(p.began)
	return nil
}

func (c *cluster) home(s *seat) string { return filepath.Join(c.opt.Data, s.spec.Name) }

// configure creates the node's folder and writes its config file.
func (c *cluster) configure(s *seat) error {
	name := s.spec.Name
	s.at.conf, s.at.home = filepath.Join(c.opt.Dir, name+".conf"), c.home(s)
	if s.spec.Role == RoleBroker {
		s.at.namesrv = addresses(c.seatsOf(RoleNameServer))
	}
	if err := os.MkdirAll(s.at.home, 0o755); err != nil {
		return fmt.Errorf("creating the data folder of %s: %w", name, err)
	}
	conf := c.config(s)
	if java, ok := s.run.(*javaRunner); ok { // the node would report such a key as if it were in force
		maps.DeleteFunc(conf, func(key, _ string) bool { return ours[key] && !java.uses(s.spec.Role, key) })
	}
	if err := os.WriteFile(s.at.conf, properties(conf), 0o600); err != nil { // it may contain secrets
		return fmt.Errorf("writing the config file of %s: %w", name, err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, value := range conf {
		c.written[name+"."+key] = value
	}
	return nil
}
