package profiles

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

// maxDiskRatio is how full a disk may be before a broker rejects writes (Java's
// rocketmq.broker.diskSpaceWarningLevelRatio).
const maxDiskRatio = 0.90

// minFreeBytes is the free space that a run needs.
const minFreeBytes = 64 << 20

// checkDisk returns an error if the disk of a directory is too full for a broker's data.
func checkDisk(dir string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return i18n.Errorf("checking the disk of %s: %w", dir, err)
	}
	return checkDiskUsage(dir, st.Blocks, st.Bfree, st.Bavail, uint64(st.Bsize))
}

// checkDiskUsage computes the share in use as Java does: used / (used + usable), without the
// blocks that are reserved for the super user.
func checkDiskUsage(dir string, total, free, usable, block uint64) error {
	used := total - free
	if used+usable == 0 {
		return nil // a file system without blocks, as in some containers
	}

	share := float64(used) / float64(used+usable)
	if share < maxDiskRatio && usable*block >= minFreeBytes {
		return nil
	}

	return i18n.CodedErrorf("disk.full", "the disk of %s is full (%.0f%% used, %d MB free; brokers reject writes above %.0f%%): "+
		"free space, or put the data elsewhere with %s or TMPDIR",
		dir, share*100, usable*block>>20, maxDiskRatio*100, option.Data)
}

// Intervals between two checks of the disks. A request for its runtime statistics costs a Java broker up to 60 ms of CPU
// time, so an external cluster is not asked again before a disk could have reached its limit at maxFillRate.
const (
	localDiskInterval       = 500 * time.Millisecond
	minExternalDiskInterval = 2 * time.Second
	maxExternalDiskInterval = time.Minute
	maxFillRate             = 1 << 30 // bytes per second
)

// DiskCheck is the result of a check that has found no disk too full.
type DiskCheck struct {
	Next    time.Duration // after which to check again
	Unknown []UnknownDisk
}

// UnknownDisk is a disk that could not be checked.
type UnknownDisk struct {
	Broker string // "" if the brokers could not be listed
	Err    error  // names the broker
}

func (c *localCluster) CheckDisks(context.Context) (DiskCheck, error) {
	for _, i := range c.profile.spec().WithRole(RoleBroker) {
		if err := checkDisk(c.slots[i].Dir); err != nil {
			return DiskCheck{}, err
		}
	}
	return DiskCheck{Next: localDiskInterval}, nil
}

// Limits for the disks of an external cluster, in percent. Others may use it, and from 85% on
// brokers delete messages before they expire (Java's diskSpaceCleanForciblyRatio).
const (
	defaultMaxDisk = 83
	diskReserve    = 3 // a run begins only if this much is left below the limit
)

func (p *Profile) maxDisk() int { return cmp.Or(p.MaxDisk, defaultMaxDisk) }

// SetMaxDisk changes the limit for the disks of an external cluster, "90%".
func (p *Profile) SetMaxDisk(text string) error {
	n, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	if err != nil || n <= diskReserve || n > 100 {
		return i18n.Errorf("%q is not a share of a disk such as 90%%", text)
	}
	p.MaxDisk = n
	return nil
}

func (c *externalCluster) CheckDisks(ctx context.Context) (DiskCheck, error) {
	if c.profile.ClientOnly() || !c.profile.IsRocketMQ() { // only RocketMQ tells, and only an admin
		return DiskCheck{Next: maxExternalDiskInterval}, nil
	}
	return c.checkDisks(ctx, c.profile.maxDisk())
}

// checkDisks is CheckDisks for the masters, with a limit in percent. If a master is missing or does not respond, the next
// check follows soon.
func (c *externalCluster) checkDisks(ctx context.Context, limit int) (DiskCheck, error) {
	check := DiskCheck{Next: minExternalDiskInterval}
	groups, err := c.inspector.Groups(ctx)
	if err != nil {
		check.Unknown = []UnknownDisk{{Err: err}}
	}
	if len(groups) == 0 {
		return check, nil
	}

	untilLimit := maxExternalDiskInterval.Seconds()
	for _, g := range groups {
		if g.Master == "" { // this broker stores nothing until it has a master again
			untilLimit = 0
			continue
		}

		switch used, capacity, err := c.inspector.DiskUsage(ctx, g.Master); {
		case err != nil:
			err = i18n.CodedErrorf("disk.unknown", "the disk usage of %s could not be read (%w)", g.Name, err)
			check.Unknown = append(check.Unknown, UnknownDisk{Broker: g.Name, Err: err})
			untilLimit = 0
		case used > float64(limit):
			return DiskCheck{}, i18n.CodedErrorf("disk.aboveLimit",
				"the disk of %s is %.0f%% full, and the limit is %d%%, because from 85%% on brokers "+
					"delete messages early: free space, or allow more, for example with %s maxDisk=90%%",
				g.Name, used, limit, option.Set)
		default:
			untilLimit = min(untilLimit, (float64(limit)-used)/100*capacity/maxFillRate)
		}
	}

	check.Next = max(check.Next, time.Duration(untilLimit*float64(time.Second)))
	return check, nil
}
