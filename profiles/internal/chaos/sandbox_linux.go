//go:build linux && !portable

package chaos

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// NewSandbox creates a sandbox. The caller must close it.
func NewSandbox(opt Options) (*Sandbox, error) { return newSandbox(opt, diskSize) }

func newSandbox(opt Options, diskSize int64) (*Sandbox, error) {
	s := &Sandbox{opt: opt, work: make(chan func())}
	goOnOwnThread(func() {
		for f := range s.work {
			f()
		}
	})

	var err error
	s.Do(func() {
		if opt.Network {
			err = unshareNetwork()
		}
		if err == nil && opt.DiskDir != "" {
			s.disk, err = newPrivateDisk(opt.DiskDir, diskSize)
		}
		if err == nil && opt.SlowDisk { // last, because mount could not gain privileges afterwards
			err = interceptSyncCalls(&s.syncDelay)
		}
	})
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// goOnOwnThread runs f on an OS thread that ends with f, so that changes to the thread affect
// nothing else. It never uses the main thread, whose namespaces /proc shows for the whole process.
func goOnOwnThread(f func()) {
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != unix.Getpid() {
			f()
			return // without unlocking, so that the thread ends
		}
		defer runtime.UnlockOSThread()

		started := make(chan struct{})
		goOnOwnThread(func() {
			close(started)
			f()
		})

		<-started
	}()
}

// Unsupported returns in one sentence why this machine cannot inject a fault, or nothing if it can.
// It finds out by creating a sandbox, once for each kind.
func Unsupported(a faults.Action) i18n.Message {
	switch {
	case a.Kind() == faults.Link && probeNetwork() != nil:
		return i18n.Sprintf("each node needs its own network namespace, which this user may not create (%v): "+
			"run rmqbench as root or under `unshare --user --map-root-user`; other faults need neither", errors.Unwrap(probeNetwork()))
	case (a == faults.FullDisk || a == faults.PowerCut) && probeDisk() != nil:
		return i18n.Sprintf("a node needs its own file system, which takes root, a loop device and mkfs.ext4 (%v); "+
			"only fullDisk and power-cut need that", probeDisk())
	case a == faults.SlowDisk && probeSlowDisk() != nil:
		return i18n.Sprintf("the kernel does not allow delaying system calls with seccomp (%v); other faults do not need that",
			probeSlowDisk())
	}

	return i18n.None
}

var (
	probeNetwork  = sync.OnceValue(func() error { return probe(Options{Network: true}) })
	probeSlowDisk = sync.OnceValue(func() error { return probe(Options{SlowDisk: true}) })
	probeDisk     = sync.OnceValue(func() error {
		dir, err := os.MkdirTemp("", "rmqbench-disk-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir) //nolint:errcheck // empty by then
		return probe(Options{DiskDir: filepath.Join(dir, "probe")})
	})
)

func probe(opt Options) error {
	s, err := newSandbox(opt, 4<<20)
	if err != nil {
		return err
	}
	defer s.Close()
	return cmp.Or(s.CutPower(), s.RestorePower())
}
