package profiles

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"
)

// runner knows how to start the nodes of one kind.
type runner interface {
	// argv returns the command line and further environment of a node.
	argv(spec *NodeSpec, at place) (argv, env []string)
	version() string
	settings() map[string]string
	bounds() (ready, grace time.Duration)
}

const loopback = "127.0.0.1"

// place has what is decided for a node when it is started.
type place struct {
	port    int
	conf    string // path of its config file
	home    string // its own folder
	namesrv string // addresses, joined by ';'; empty for a name server
}

// cluster is a target that this process has started.
type cluster struct {
	profile *Profile
	opt     Options
	runs    map[Kind]runner
	temp    string // temporary data folder, which Stop removes; empty for a folder of the user
	spawn   *spawner
	seats   []*seat // in the profile's order
	wires   *wires  // between the nodes; nil if no faults of links are needed

	written  map[string]string // Settings; guarded by mu while nodes are being started
	exits    chan Exit
	stopping chan struct{}
	stop     sync.Once

	restartGrace time.Duration // constant; shorter in tests

	// mu guards the following fields, and each seat's process. Code that starts a
	// process, or waits for one, holds it while it checks whether the target is being
	// stopped.
	mu       sync.Mutex
	effects  []*Effect // faults under way
	watchers sync.WaitGroup
	faults   sync.WaitGroup // the faults in effects, and those that are just beginning
}

// seat is a node's place in the target. It gets a new process when the node is
// restarted. The process is nil before the first start.
type seat struct {
	spec   NodeSpec
	run    runner
	at     place
	chosen bool     // the port is reserved for it
	room   *spawner // starts its processes; the cluster's spawner, unless it has its own
	end    *end     // of its wires; nil without wires

	ownDisk bool       // its folder is a separate file system
	brake   *brake     // makes its disk slow; nil if that is not needed
	busy    sync.Mutex // held during a fault of its process: there can be one at a time
	proc    *process
}

func (s *seat) address() string { return net.JoinHostPort(loopback, strconv.Itoa(s.at.port)) }

// launch starts the nodes of p, or nothing.
func launch(ctx context.Context, p *Profile, opt Options) (Cluster, error) {
	if err := checkOverrides(p, opt.Overrides); err != nil {
		return nil, err
	}
	runs, err := newRunners(ctx, p, opt)
	if err != nil {
		return nil, err
	}
	for try := 1; ; try++ {
		c, err := launchOnce(ctx, p, opt, runs)
		if err == nil {
			return c, nil
		}
		if !errors.Is(err, errLostPort) || try == portTries {
			return nil, err
		}
	}
}

func launchOnce(ctx context.Context, p *Profile, opt Options, runs map[Kind]runner) (Cluster, error) {
	c := &cluster{
		profile: p, runs: runs, spawn: newSpawner(), written: map[string]string{}, restartGrace: restartGrace,
		exits: make(chan Exit, len(p.Nodes)), stopping: make(chan struct{}),
	}
	for _, run := range runs {
		maps.Copy(c.written, run.settings())
	}
	err := c.folders(opt)
	if err == nil {
		err = c.startAll(ctx)
	}
	if err != nil {
		over, cancel := context.WithCancel(context.WithoutCancel(ctx))
		cancel() // no need to wait for an orderly stop
		return nil, errors.Join(err, c.Stop(over))
	}
	return c, nil
}

func checkOverrides(p *Profile, overrides map[string]string) error {
	for key := range overrides {
		if err := checkOverride(p, key); err != nil {
			return fmt.Errorf("--set broker.%s: %w", key, err)
		}
	}
	return nil
}

// checkOverride returns an error if a key cannot be set for all brokers of p.
func checkOverride(p *Profile, key string) error {
	if p.Controllers() > 0 && slices.Contains(elected, key) {
		return fmt.Errorf("the controllers of %s decide on %s: leave it out", p.Name, key)
	}
	return CheckSetting(key)
}

// newRunners returns a runner for each kind of node in the profile.
func newRunners(ctx context.Context, p *Profile, opt Options) (map[Kind]runner, error) {
	all := map[Kind]runner{}
	if p.runs(Go) {
		run, err := newGoRunner(p, opt)
		if err != nil {
			return nil, err
		}
		all[Go] = run
	}
	if p.runs(Java) {
		run, err := newJavaRunner(ctx, p, opt)
		if err != nil {
			return nil, err
		}
		all[Java] = run
	}
	return all, nil
}

// folders creates the folders for logs and data. It returns an error if the disk is so
// full that a broker would refuse to write.
func (c *cluster) folders(opt Options) error {
	c.opt = opt
	if c.opt.Data == "" {
		temp, err := makeTemp(opt.Temp, "rmqbench-"+c.profile.Name+"-")
		if err != nil {
			return fmt.Errorf("creating a temporary folder for the nodes' data: %w; set TMPDIR or --data to a folder that can be written", err)
		}
		c.temp, c.opt.Data = temp, temp
		if opt.Temporary != nil {
			opt.Temporary(temp)
		}
	}
	data, err := filepath.Abs(c.opt.Data)
	if err != nil {
		return fmt.Errorf("data folder %s: %w", c.opt.Data, err)
	}
	c.opt.Data = data
	if c.opt.Dir == "" {
		c.opt.Dir = data
	}
	if c.opt.Dir, err = filepath.Abs(c.opt.Dir); err != nil {
		return fmt.Errorf("folder for node logs %s: %w", opt.Dir, err)
	}
	for _, dir := range []string{c.opt.Dir, c.opt.Data} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return fmt.Errorf("creating %s: %w; choose a folder that can be written", dir, err)
		}
	}
	return CheckDisk(c.opt.Data)
}

// makeTemp creates a new folder in parent, and parent if needed; "" means TMPDIR.
func makeTemp(parent, prefix string) (string, error) {
	if parent != "" {
		if err := os.MkdirAll(parent, 0o755); err != nil {
			return "", err
		}
	}
	return os.MkdirTemp(parent, prefix)
}

// begin starts the node's process in its seat, for the first time or again.
func (c *cluster) begin(s *seat, again bool) (*process, error) {
	argv, env := s.run.argv(&s.spec, s.at)
	p, err := startProcess(s.room, c.node(s), argv, append(env, c.opt.Env...), again)
	if err == nil && c.wires != nil {
		p.reachable = make(chan struct{})
		go c.followPorts(s, p, s.at.port, again)
	}
	return p, err
}

// watch reports on exits if a process ends by itself.
func (c *cluster) watch(p *process) {
	select {
	case <-c.stopping:
		return
	case <-p.ended:
	}
	if c.stopped() || p.asked.Load() {
		return
	}
	select {
	case c.exits <- Exit{Node: p.node, At: time.Now(), Err: p.death(), Last: p.log.tail()}: // there is room for one message from each node
	case <-c.stopping:
	}
}

// stopped reports whether the target is being stopped, or has been.
func (c *cluster) stopped() bool {
	select {
	case <-c.stopping:
		return true
	default:
		return false
	}
}

func (c *cluster) NameServers() []string {
	var all []string
	for _, s := range c.seatsOf(RoleNameServer) {
		all = append(all, s.address())
	}
	return all
}

func (c *cluster) seatsOf(role string) []*seat {
	var all []*seat
	for _, s := range c.seats {
		if s.spec.Role == role {
			all = append(all, s)
		}
	}
	return all
}

// node describes a seat, without the details of its process.
func (c *cluster) node(s *seat) Node {
	return Node{
		Name: s.spec.Name, Role: s.spec.Role, Group: s.spec.Group(), Kind: c.profile.kindOf(&s.spec),
		Version: s.run.version(), Data: s.at.home, Address: s.address(),
		Log: filepath.Join(c.opt.Dir, s.spec.Name+".log"),
	}
}

func (c *cluster) Nodes() []Node {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]Node, len(c.seats))
	for i, s := range c.seats {
		if s.proc == nil {
			all[i] = c.node(s)
			continue
		}
		all[i] = s.proc.node
		if (s.proc.asked.Load() || s.proc.gone()) && !c.stopped() { // down, or between two processes
			all[i].PID = 0
		}
	}
	return all
}

func (c *cluster) Settings() map[string]string { return maps.Clone(c.written) }

func (c *cluster) Exits() <-chan Exit { return c.exits }

func (c *cluster) Stop(ctx context.Context) error {
	var err error
	c.stop.Do(func() { err = c.shutdown(ctx) })
	return err
}

// shutdown stops the brokers first, so that they can unregister. Under the lock it
// makes sure that no new process is started: those in the seats are then all that have
// to end.
func (c *cluster) shutdown(ctx context.Context) error {
	c.mu.Lock()
	close(c.stopping)
	c.mu.Unlock()
	for _, role := range []string{RoleBroker, RoleController, RoleNameServer} {
		var gone sync.WaitGroup
		for _, s := range c.seatsOf(role) {
			if s.proc != nil {
				_, grace := s.run.bounds()
				gone.Go(func() { s.proc.stop(ctx, grace) })
			}
		}
		gone.Wait()
	}
	c.faults.Wait()
	c.watchers.Wait()
	close(c.exits)
	c.spawn.close()
	if c.wires != nil {
		c.wires.close()
	}
	for _, s := range c.seats {
		if s.room != nil && s.room != c.spawn {
			s.room.close()
		}
		if s.chosen {
			ReleasePort(s.spec.Role, s.at.port)
		}
	}
	if c.temp == "" {
		return nil
	}
	if err := os.RemoveAll(c.temp); err != nil {
		return fmt.Errorf("removing the nodes' temporary data: %w", err)
	}
	return nil
}
