//go:build linux && !portable

package chaos

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/internal/proc"
)

// diskSize is the size of a private file system. It holds the files that a broker preallocates
// (Java's commit log files have 1 GiB) and a few minutes of load. The image file is sparse.
const diskSize = 8 << 30

// privateDisk is an ext4 file system on a loop device, visible only to the thread that created it and the processes
// that it starts. Its image is a deleted file on the real disk, so that syncs take a realistic time. The kernel frees
// mount, device and image when the last of these processes exits, however it does.
type privateDisk struct {
	dir    string
	device *os.File // keeps the image attached while it is not mounted
}

func newPrivateDisk(dir string, size int64) (*privateDisk, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, i18n.Errorf("creating a mount namespace: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return nil, i18n.Errorf("making mounts private: %w", err)
	}

	device, err := attachImage(dir, size)
	if err != nil {
		return nil, i18n.Errorf("creating a disk image: %w", err)
	}

	d := &privateDisk{dir, device}
	if out, err := proc.Run(context.Background(), "mkfs.ext4", []string{"-q", "-F", "-m", "0", device.Name()}); err != nil {
		return d, i18n.Errorf("%s: %w: %s", "mkfs.ext4", err, strings.ReplaceAll(strings.TrimSpace(out), "\n", " "))
	}
	return d, d.mount()
}

// attachImage returns a loop device for a new, nameless image in dir.
func attachImage(dir string, size int64) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}

	image, err := os.CreateTemp(dir, "image-")
	if err != nil {
		return nil, err
	}
	defer image.Close()

	if err := cmp.Or(os.Remove(image.Name()), image.Truncate(size)); err != nil {
		return nil, err
	}

	control, err := os.Open("/dev/loop-control")
	if err != nil {
		return nil, err
	}
	defer control.Close()

	config := &unix.LoopConfig{Fd: uint32(image.Fd()), Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR}}
	for range 100 { // another process may take the free device first
		n, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}

		device, err := os.OpenFile("/dev/loop"+strconv.Itoa(n), os.O_RDWR, 0)
		if err != nil {
			return nil, err
		}
		if err = unix.IoctlLoopConfigure(int(device.Fd()), config); err == nil {
			return device, nil
		}

		_ = device.Close()
		if !errors.Is(err, unix.EBUSY) {
			return nil, err
		}
	}

	return nil, unix.EBUSY
}

func (d *privateDisk) mount() error {
	return os.NewSyscallError("mount", unix.Mount(d.device.Name(), d.dir, "ext4", 0, ""))
}

func (d *privateDisk) close() error { return d.device.Close() }

// withRoot calls f with the root directory of the file system. It fails if that is not mounted, because f would
// then get a file system of the host.
func (d *privateDisk) withRoot(f func(fd int) error) error {
	root, err := os.Open(d.dir)
	if err != nil {
		return err
	}
	defer root.Close()

	var mounted, device unix.Stat_t
	if err := cmp.Or(unix.Fstat(int(root.Fd()), &mounted), unix.Fstat(int(d.device.Fd()), &device)); err != nil {
		return err
	}
	if mounted.Dev != device.Rdev {
		return i18n.Errorf("%s is not mounted at %s", d.device.Name(), d.dir)
	}

	return f(int(root.Fd()))
}

func (d *privateDisk) sync() error { return d.withRoot(unix.Syncfs) }

// shutDown stops the file system without writing its data or its journal, as xfstests do to test crash consistency.
func (d *privateDisk) shutDown() error {
	// EXT4_IOC_SHUTDOWN and EXT4_GOING_FLAGS_NOLOGFLUSH of linux/ext4.h
	const shutdown, noLogFlush = 0x8004587d, 2
	return d.withRoot(func(fd int) error {
		return os.NewSyscallError("ioctl", unix.IoctlSetPointerInt(fd, shutdown, noLogFlush))
	})
}

// remount waits a while for the children of a killed node, which may still have their working directory there.
func (d *privateDisk) remount() error {
	err := unix.Unmount(d.dir, 0)
	for start := time.Now(); errors.Is(err, unix.EBUSY) && time.Since(start) < 30*time.Second; err = unix.Unmount(d.dir, 0) {
		time.Sleep(10 * time.Millisecond)
	}
	if err != nil {
		return os.NewSyscallError("umount", err)
	}
	return d.mount()
}

// allocateFreeSpace creates a file, without writing it, after which a share of its file system is in use, as df computes it.
func allocateFreeSpace(file string, share float64) error {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	if share < 1 {
		var disk unix.Statfs_t
		if err := unix.Fstatfs(int(f.Fd()), &disk); err != nil {
			return err
		}

		used := float64(disk.Blocks - disk.Bfree)
		missingBlocks := share*(used+float64(disk.Bavail)) - used
		return unix.Fallocate(int(f.Fd()), 0, 0, max(1, int64(missingBlocks))*disk.Bsize)
	}

	var at int64
	for size := int64(diskSize); size >= 4096; {
		switch err := unix.Fallocate(int(f.Fd()), 0, at, size); {
		case err == nil:
			at += size
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		case !errors.Is(err, unix.EINTR):
			return err
		}
	}

	return nil
}
