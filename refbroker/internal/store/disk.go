package store

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/vfs"
)

// diskRules are the settings of disk protection, clamped as Java clamps them.
// Ratios are used shares of a partition, 0…1.
type diskRules struct {
	reserved                time.Duration
	hours                   []int // of the day, local time
	batch                   int
	used, warning, forcibly float64
	force                   bool // cleanFileForciblyEnable
	replicas                int64
	logical                 float64 // logicalDiskSpaceCleanForciblyThreshold
}

func (c *Config) diskRules() diskRules {
	hours, _ := parseHours(c.DeleteWhen) // checked at start; later nonsense names no hour
	return diskRules{
		reserved: c.reserved(),
		hours:    hours,
		batch:    max(c.DeleteFileBatchMax, 1),
		used:     clamp(c.DiskMaxUsedSpaceRatio, 10, 95),
		warning:  clamp(c.DiskSpaceWarningLevelRatio, 35, 90),
		forcibly: clamp(c.DiskSpaceCleanForciblyRatio, 30, 85),
		force:    c.CleanFileForciblyEnable,
		replicas: int64(c.ReplicasPerDiskPartition),
		logical:  c.LogicalDiskSpaceCleanForciblyThreshold,
	}
}

// maxReservedHours is some 290 years, the longest time that a Duration can hold.
const maxReservedHours = int(math.MaxInt64 / time.Hour)

// reserved is fileReservedTime. Who wants to keep everything sets it as high as it gets.
func (c *Config) reserved() time.Duration {
	return time.Duration(min(c.FileReservedTime, maxReservedHours)) * time.Hour
}

func clamp(percent, low, high int) float64 { return float64(min(max(percent, low), high)) / 100 }

// parseHours reads deleteWhen: hours of the day, separated by semicolons.
func parseHours(when string) ([]int, error) {
	var hours []int
	for word := range strings.SplitSeq(when, ";") {
		if word = strings.TrimSpace(word); word == "" {
			continue
		}
		hour, err := strconv.Atoi(word)
		if err != nil || hour < 0 || hour > 23 {
			return hours, fmt.Errorf("deleteWhen has %q, want hours from 00 to 23 separated by semicolons", word)
		}
		hours = append(hours, hour)
	}
	return hours, nil
}

// diskState is what a run of the cleaner sees.
type diskState struct {
	now       time.Time
	log       []pathUsage     // the folders that log files may be made in
	queues    float64         // used share of the consume queues' partition, -1 if unknown
	stored    int64           // bytes of all files of log, consume queues and index
	partition int64           // bytes of the partition of the least used path of the log
	ages      []time.Duration // of the log files that may go, oldest first: time since they were written
	manual    bool            // somebody asked for it
	full      bool            // messages are refused already
}

// pathUsage is a folder and the used share of its partition, -1 if unknown.
type pathUsage struct {
	path  string
	ratio float64
}

func leastUsed(paths []pathUsage) pathUsage {
	return slices.MinFunc(paths, func(a, b pathUsage) int { return cmp.Compare(a.ratio, b.ratio) })
}

// diskPlan is what a run of the cleaner has to do.
type diskPlan struct {
	full       bool     // messages are to be refused
	fullPaths  []string // get no new log files as long as there is another one
	expire     int      // so many of the oldest log files have to go
	deleteHour bool     // it is an hour of deleteWhen
	lowSpace   bool     // space is short
	ignoreAge  bool     // so short that age does not matter
	reason     string   // what is short, of full or space
}

// plan decides by the rules of Java's CleanCommitLogService.
//
// Above the warning level messages are refused, and they are taken again only
// once use is down to the level of forced cleaning.
func (r *diskRules) plan(s *diskState) diskPlan {
	p := diskPlan{full: s.full}
	p.lowSpace = r.checkLowSpace(s, &p)
	p.deleteHour = slices.Contains(r.hours, s.now.Hour())
	if !p.lowSpace && !p.deleteHour && !s.manual {
		return p
	}
	p.ignoreAge = p.ignoreAge && r.force
	for p.expire < min(len(s.ages), r.batch) && (p.ignoreAge || s.ages[p.expire] >= r.reserved) {
		p.expire++
	}
	return p
}

// checkLowSpace reports whether space is short, and notes in p what else follows.
func (r *diskRules) checkLowSpace(s *diskState, p *diskPlan) bool {
	leastUse := leastUsed(s.log)
	for _, use := range s.log {
		if use.ratio > r.forcibly {
			p.fullPaths = append(p.fullPaths, use.path)
		}
	}
	return r.checkUpperLevels(p, "commit log, "+leastUse.path, leastUse.ratio) ||
		r.checkUpperLevels(p, "consume queues", s.queues) ||
		r.checkMaxUsed(s, p, leastUse)
}

// checkUpperLevels compares the use of a partition with the two upper levels.
func (r *diskRules) checkUpperLevels(p *diskPlan, what string, ratio float64) bool {
	p.reason = fmt.Sprintf("%.0f%% of the partition of the %s is used", ratio*100, what)
	switch {
	case ratio > r.warning:
		p.full, p.ignoreAge = true, true
	case ratio > r.forcibly:
		p.ignoreAge = true
	default:
		p.full, p.reason = false, ""
		return false
	}
	return true
}

// checkMaxUsed compares with diskMaxUsedSpaceRatio: the use of the partitions, or, where
// several brokers share one, what this one has stored with its share of it.
func (r *diskRules) checkMaxUsed(s *diskState, p *diskPlan, leastUse pathUsage) bool {
	if r.replicas <= 1 {
		for _, ratio := range []float64{leastUse.ratio, s.queues} {
			if ratio < 0 || ratio > r.used {
				p.reason = fmt.Sprintf("%.0f%% of a partition is used", ratio*100)
				return true
			}
		}
		return false
	}
	share := float64(s.stored) / float64(max(s.partition/r.replicas, 1))
	if share > r.logical {
		p.ignoreAge = true
	}
	if share > r.logical || share > r.used {
		p.reason = fmt.Sprintf("%.0f%% of this broker's share of the partition is used", share*100)
		return true
	}
	return false
}

// DiskUsage is the used share of the partitions that the store lies on, 0…1 in
// whole percent rounded up, -1 where a folder does not exist. For a log with
// several paths it is the least used one's.
type DiskUsage struct {
	CommitLog, ConsumeQueue, Index float64
	Paths                          map[string]float64 // of the commit log, by path
}

// DiskUsage looks at the partitions.
func (s *Store) DiskUsage() DiskUsage {
	u := DiskUsage{CommitLog: 100, Paths: map[string]float64{}}
	for _, use := range s.logUsage() {
		u.Paths[use.path] = use.ratio
		u.CommitLog = min(u.CommitLog, use.ratio)
	}
	u.ConsumeQueue, u.Index = s.usedRatioOf(s.queues.dir(simpleQueue)), s.usedRatioOf(s.path("index"))
	return u
}

func (s *Store) logUsage() []pathUsage {
	var uses []pathUsage
	for _, path := range s.log.paths.write {
		uses = append(uses, pathUsage{path, s.usedRatioOf(path)})
	}
	return uses
}

// usedRatioOf returns the used share of the partition that holds path, as Java
// computes it: rounded up to the next percent. -1 if path is missing.
func (s *Store) usedRatioOf(path string) float64 {
	u, err := s.fs.Usage(path)
	if err != nil || u.Used+u.Available == 0 {
		return -1
	}
	return usedRatio(u)
}

func usedRatio(u vfs.Usage) float64 {
	total := u.Used + u.Available
	return float64((u.Used*100+total-1)/total) / 100
}
