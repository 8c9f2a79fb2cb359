package sampling

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/results"
)

// Java's broker scans its whole timer wheel for the runtime statistics, from version 5 on. So the pause between two requests
// is a multiple of the time that the broker needs for one.
const (
	statsCostFactor      = 1000
	closeStatsCostFactor = 50 // during closeWatch
	minStatsInterval     = 900 * time.Millisecond
	maxStatsInterval     = time.Minute
	statsTimeout         = 5 * time.Second
)

// statsSchedule decides when a broker is asked for its runtime statistics.
type statsSchedule struct {
	last     time.Time
	cost     time.Duration // the lowest so far
	pending  bool
	putTimes string // as last reported
}

// beginIfDue reports whether a request is due, which then counts as pending.
func (s *statsSchedule) beginIfDue(now time.Time, isWatching bool) bool {
	pause := statsCostFactor * s.cost
	if isWatching {
		pause = closeStatsCostFactor * s.cost
	}
	pause = min(max(pause, minStatsInterval), maxStatsInterval)

	if s.pending || now.Sub(s.last) < pause {
		return false
	}

	s.last = now
	s.pending = true
	return true
}

func (s *Sampler) fetchStats(ctx context.Context, node *node, address string) {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	info, err := admin.At(s.client, address).RuntimeInfo(ctx)

	s.mu.Lock()
	defer s.mu.Unlock()

	// The broker's own work is the time of the request without a round trip. It is positive, because 0 means unknown.
	cost := max(time.Microsecond, time.Since(node.stats.last)-node.fastest)
	node.stats.pending = false
	node.stats.cost = min(cmp.Or(node.stats.cost, cost), cost)

	if err != nil {
		s.cfg.Log.Debug("fetching runtime statistics", "address", address, "error", err)
		return
	}
	node.sample.Stats = parseStats(info)

	// Brokers refresh the distribution once a minute, so the first one is about the time before the run.
	text := info["putMessageDistributeTime"]
	if node.stats.putTimes != "" && text != node.stats.putTimes {
		node.sample.PutTimes = parsePutTimes(text)
	}
	node.stats.putTimes = text
}

// statNames maps Java's names to those of results.NodeSample.Stats.
var statNames = map[string]string{
	"sendThreadPoolQueueSize":              results.StatSendQueue,
	"sendThreadPoolQueueHeadWaitTimeMills": results.StatSendQueueWait,
	"pullThreadPoolQueueSize":              results.StatPullQueue,
	"pullThreadPoolQueueHeadWaitTimeMills": results.StatPullQueueWait,
	"pageCacheLockTimeMills":               results.StatPageCacheLock,
	"remainHowManyDataToFlush":             results.StatUnflushed,
	"dispatchBehindBytes":                  results.StatUndispatched,
	"commitLogDiskRatio":                   results.StatDiskUsage,
	"commitLogMaxOffset":                   results.StatLogEnd,
}

// parseStats leaves out what is missing or malformed.
func parseStats(info map[string]string) map[string]float64 {
	stats := map[string]float64{}
	for java, name := range statNames {
		if v, ok := admin.ParseRuntimeNumber(info[java]); ok {
			stats[name] = v
		}
	}
	return stats
}

// parsePutTimes returns the buckets of "[<=0ms]:37 [0~10ms]:16 …" that are not empty.
func parsePutTimes(text string) map[string]int64 {
	counts := map[string]int64{}
	for field := range strings.FieldsSeq(text) {
		bucket, count, _ := strings.Cut(strings.TrimPrefix(field, "["), "]:")
		if n, err := strconv.ParseInt(count, 10, 64); err == nil && n > 0 {
			counts[bucket] = n
		}
	}
	return counts
}
