// Package chaos injects network and disk faults into local processes. Except for Corrupt it needs Linux, and
// changes nothing outside the namespaces that it creates.
//
// Each affected node runs in a Sandbox. A Relay connects the network namespaces of the sandboxes
// and drops or delays their traffic. All types are safe for concurrent use.
package chaos

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// Options select the faults that a sandbox supports.
type Options struct {
	Network  bool   // a network namespace, for the faults of a Relay
	DiskDir  string // a private file system is mounted here, for FullDisk and PowerCut; empty: none
	SlowDisk bool   // sync calls can be delayed
}

// Sandbox is an OS thread of this process with its own namespaces and seccomp filter. Processes
// started on the thread inherit them. A socket belongs to the namespace in which it was created, so
// the thread also creates the relay's sockets while the rest of this process stays outside.
//
// A nil *Sandbox stands for the host.
type Sandbox struct {
	opt       Options
	work      chan func()
	syncDelay delay
	disk      *privateDisk // nil without Options.DiskDir; used only on the thread
}

// Do runs f on the sandbox's thread and waits for it. On a nil sandbox it calls f directly.
func (s *Sandbox) Do(f func()) {
	if s == nil {
		f()
		return
	}

	done := make(chan struct{})
	s.work <- func() {
		defer close(done)
		f()
	}

	<-done
}

// Close ends the thread. The processes started on it must have exited.
func (s *Sandbox) Close() {
	if s != nil {
		_ = s.onDisk((*privateDisk).close) // the kernel releases it in any case
		close(s.work)
	}
}

// onDisk calls f on the sandbox's thread, if the sandbox has a private disk.
func (s *Sandbox) onDisk(f func(*privateDisk) error) (err error) {
	if s.CanCutPower() {
		s.Do(func() { err = f(s.disk) })
	}
	return err
}

// CanCutPower reports whether the sandbox has a private disk. Without one, the next three methods do nothing.
func (s *Sandbox) CanCutPower() bool { return s != nil && s.disk != nil }

// SyncDisk makes all that was written to the disk survive a power cut.
func (s *Sandbox) SyncDisk() error { return s.onDisk((*privateDisk).sync) }

// CutPower keeps whatever is still in the page cache from reaching the disk. All I/O fails until RestorePower.
func (s *Sandbox) CutPower() error { return s.onDisk((*privateDisk).shutDown) }

// RestorePower drops the page cache, and recovers the file system as a reboot does. Its users must have exited.
func (s *Sandbox) RestorePower() error { return s.onDisk((*privateDisk).remount) }

// InjectDiskFault makes the disk slow or full, and returns the function that ends the fault.
func (s *Sandbox) InjectDiskFault(f faults.Fault) (undo func() error, err error) {
	switch {
	case s != nil && f.Action == faults.SlowDisk && s.opt.SlowDisk:
		s.syncDelay.add(f.By)
		return func() error {
			s.syncDelay.add(-f.By)
			return nil
		}, nil
	case s != nil && f.Action == faults.FullDisk && s.opt.DiskDir != "":
		return s.fillDisk(cmp.Or(f.Share, 1))
	}

	return nil, i18n.Errorf("its disk was not prepared for this fault: use `cluster up --disks` (only brokers have disk faults)")
}

func (s *Sandbox) fillDisk(share float64) (undo func() error, err error) {
	ballast := filepath.Join(s.opt.DiskDir, "ballast")
	undo = func() (err error) {
		s.Do(func() { err = os.Remove(ballast) })
		return err
	}

	s.Do(func() { err = allocateFreeSpace(ballast, share) })

	switch {
	case errors.Is(err, fs.ErrExist):
		return nil, i18n.Errorf("its disk is full already, by a fault that is not over")
	case err != nil:
		return nil, errors.Join(i18n.Errorf("filling the disk: %w", err), undo())
	}

	return undo, nil
}

// delay is the total time by which faults delay the data of a link or the sync calls of a node. When
// the faults end, whatever is waiting proceeds at once.
type delay struct {
	by      atomic.Int64 // nanoseconds
	mu      sync.Mutex
	changed chan struct{} // closed with the next change; nil while nobody waits for one
}

func (d *delay) current() time.Duration { return time.Duration(d.by.Load()) }

// add makes the delay longer, or shorter if by is below 0.
func (d *delay) add(by time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.by.Add(int64(by))
	if d.changed != nil {
		close(d.changed)
		d.changed = nil
	}
}

// nextChange returns a channel that is closed when the delay changes.
func (d *delay) nextChange() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.changed == nil {
		d.changed = make(chan struct{})
	}
	return d.changed
}

// wait blocks until by has passed since start. by is the delay at that time. If the delay
// has become shorter meanwhile, wait returns earlier.
func (d *delay) wait(start time.Time, by time.Duration) {
	for {
		changed := d.nextChange() // before reading the delay, so that no change is missed
		by = min(by, d.current())
		left := time.Until(start.Add(by))
		if left <= 0 {
			return
		}

		select {
		case <-time.After(left):
			return
		case <-changed:
		}
	}
}
