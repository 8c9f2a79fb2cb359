package machine

import (
	"io"
	"time"

	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/sim/process"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/internal/vnet/vnettest"
)

// Env is what a process gets from its machine, as the dependencies of a node.
type Env struct {
	Network        vnet.Network
	FS             vfs.FS
	OpenRaftStores controller.OpenRaftStores
}

// Process is one life of a node.
type Process struct {
	machine    *Machine
	goroutines *process.Process
	stack      *vnettest.Stack

	started chan struct{}
	stop    chan struct{} // asks the node to close
	ended   chan struct{}
	exited  chan struct{} // the node has been closed

	// Guarded by machine.mu.
	dying   bool // in its last disk operation, and cut off from the network
	dead    bool
	err     error
	opsLeft int // if positive, the disk operation that makes it zero ends the process
	lastOp  ending
}

type ending int

const (
	kill ending = iota
	powerCut
)

// Start powers the machine on and returns a new process, which calls start on a goroutine of its own. start returns
// the running node, or an error after it has released everything. The previous process must have ended.
func (m *Machine) Start(start func(Env) (io.Closer, error)) *Process {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.current() != nil {
		panic("two processes on " + m.ip.String())
	}

	p := &Process{
		machine:    m,
		goroutines: process.New(),
		stack:      m.network.Attach(m.ip),
		started:    make(chan struct{}),
		stop:       make(chan struct{}),
		ended:      make(chan struct{}),
		exited:     make(chan struct{}),
	}

	m.processes = append(m.processes, p)
	p.goroutines.SetClockOffset(m.clockOffset)
	fsys := vfstest.Inject(m.disk.Mount(), p.beforeDiskOp)
	env := Env{Network: p.stack, FS: fsys, OpenRaftStores: raftStoresOn(fsys)}
	go p.goroutines.Run(func() { p.run(func() (io.Closer, error) { return start(env) }) })
	return p
}

func (p *Process) run(start func() (io.Closer, error)) {
	defer close(p.exited)

	node, err := start()
	if err == nil {
		p.ifAlive(func() { close(p.started) })
		<-p.stop
		node.Close() //nolint:errcheck // faults make it fail, and the next start has to cope with what it leaves
	}

	p.ifAlive(func() {
		p.err = err
		p.end(kill)
	})
}

// ifAlive calls f under the machine's lock, unless the process is dead or about to be.
func (p *Process) ifAlive(f func()) {
	p.machine.mu.Lock()
	defer p.machine.mu.Unlock()
	if !p.dying && !p.dead {
		f()
	}
}

// Started returns a channel that is closed when the node has started. That may never happen.
func (p *Process) Started() <-chan struct{} { return p.started }

// Ended returns a channel that is closed when the process has exited, or was killed or lost its power.
func (p *Process) Ended() <-chan struct{} { return p.ended }

// Err returns the error with which the node refused to start, if that ended the process.
func (p *Process) Err() error {
	p.machine.mu.Lock()
	defer p.machine.mu.Unlock()
	return p.err
}

// Stop asks the node to close, like SIGTERM, and returns at once.
func (p *Process) Stop() { p.ifAlive(p.askToStop) }

func (p *Process) askToStop() {
	if !task.Stopped(p.stop) {
		close(p.stop)
	}
}

// Kill is SIGKILL: connections are closed, and the page cache survives.
func (p *Process) Kill() { p.ifAlive(func() { p.end(kill) }) }

// Pause is SIGSTOP. Unless process.Deterministic, it only holds the process's traffic.
func (p *Process) Pause() {
	p.ifAlive(func() {
		p.goroutines.Pause()
		p.stack.SetHeld(!process.Deterministic())
	})
}

// Resume is SIGCONT.
func (p *Process) Resume() {
	p.ifAlive(func() {
		p.goroutines.Resume()
		p.stack.SetHeld(false)
	})
}

// end fences the process off, and lets it close. The network goes first, so that the process cannot report what
// happens to its disk. The caller holds the machine's lock; p may be nil.
func (p *Process) end(how ending) {
	if p == nil || p.dead {
		return
	}

	p.disconnect(how)

	if how == powerCut {
		p.machine.disk.Crash()
	} else {
		p.machine.disk.Kill()
	}

	p.dead = true
	p.goroutines.Resume()
	p.askToStop()
	close(p.ended)
}

func (p *Process) disconnect(how ending) {
	if how == powerCut {
		p.machine.network.PowerOff(p.machine.ip)
	}
	p.stack.Close()
}

// beforeDiskOp delays an operation, fails it, or makes it the process's last.
func (p *Process) beforeDiskOp(op vfstest.Op, _ string) (err error) {
	if !op.Modifies() {
		return nil
	}

	var latency time.Duration
	p.ifAlive(func() {
		p.opsLeft--
		if p.opsLeft == 0 {
			p.dieInDiskOp()
			return
		}
		latency, err = p.machine.drawFault(op)
	})

	time.Sleep(latency)
	return err
}

func (p *Process) dieInDiskOp() {
	p.dying = true
	p.disconnect(p.lastOp)
	p.machine.disk.DieAfter(0)
	how := p.lastOp
	var simulator *process.Process // whose timers cannot be paused
	simulator.Run(func() {
		time.AfterFunc(time.Nanosecond, func() { // when the operation has done its part
			p.machine.mu.Lock()
			defer p.machine.mu.Unlock()
			p.end(how)
		})
	})
}
