package admin

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/broker/stats"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// brokerStats handles VIEW_BROKER_STATS_DATA.
func (p *Processor) brokerStats(r *remoting.Request, h *protocol.ViewBrokerStatsDataRequestHeader) {
	var topic *stats.Topic
	if t := p.Topics.Get(h.StatsKey); t != nil {
		topic = t.Stats
	}

	data := p.Stats.Lookup(h.StatsName, h.StatsKey, topic)
	if data == nil {
		r.Error(protocol.RespSystemError, fmt.Sprintf("The stats <%s> <%s> not exist", h.StatsName, h.StatsKey))
		return
	}

	r.ReplyJSON(data)
}

// runtimeInfo handles GET_BROKER_RUNTIME_INFO, whose response mqadmin brokerStatus shows.
func (p *Processor) runtimeInfo(r *remoting.Request) {
	st := p.Store.Stats()
	table := p.Stats.RuntimeInfo(&st)
	for _, part := range []map[string]string{
		p.identityInfo(), p.storeInfo(&st), p.diskInfo(), p.poolInfo(), p.scheduleInfo(), p.timerInfo(),
	} {
		maps.Copy(table, part)
	}
	r.ReplyJSON(&protocol.KVTable{Table: table})
}

func (p *Processor) identityInfo() map[string]string {
	cfg := p.Config.Get()
	return map[string]string{
		"brokerActive":                    strconv.FormatBool(p.Role.IsMaster()),
		"brokerVersionDesc":               protocol.VersionDesc,
		"brokerVersion":                   number(protocol.Version),
		"bootTimestamp":                   number(p.Started.UnixMilli()),
		"runtime":                         formatRuntime(time.Since(p.Started)),
		"startAcceptSendRequestTimeStamp": number(cfg.StartAcceptSendRequest),
	}
}

// formatRuntime writes a span of time as Java's broker does.
func formatRuntime(d time.Duration) string {
	s := int64(d / time.Second)
	return fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]", s/86400, s/3600%24, s/60%60, s%60)
}

func (p *Processor) storeInfo(st *store.Stats) map[string]string {
	info := map[string]string{
		"dispatchBehindBytes":             number(st.DispatchBehind),
		"pageCacheLockTimeMills":          number(st.PutLockMillis),
		"earliestMessageTimeStamp":        number(st.EarliestStoreTime),
		"commitLogMinOffset":              number(st.CommitLogMin),
		"commitLogMaxOffset":              number(st.CommitLogMax),
		"remainTransientStoreBufferNumbs": number(p.Store.FreeBuffers()),
		"remainHowManyDataToFlush":        formatBytes(st.CommitLogMax - st.Flushed),
	}
	if staged, pooled := p.Store.UncommittedBytes(); pooled {
		info["remainHowManyDataToCommit"] = formatBytes(staged)
	}

	return info
}

// diskInfo describes the partitions of the store. As in Java, the free space includes the part that only root may use.
func (p *Processor) diskInfo() map[string]string {
	use := p.Store.DiskUsage()
	info := map[string]string{
		"commitLogDiskRatio":    javaNumber(use.CommitLog, 64),
		"consumeQueueDiskRatio": javaNumber(use.ConsumeQueue, 64),
	}
	for path, used := range use.Paths {
		info["commitLogDiskRatio_"+path] = javaNumber(used, 64)
	}

	if u, err := p.FS.Usage(p.Config.Get().StorePathRootDir); err == nil {
		info["commitLogDirCapacity"] = fmt.Sprintf("Total : %s, Free : %s.", formatBytes(u.Total), formatBytes(u.Total-u.Used))
	}
	return info
}

// javaNumber formats a float of 32 or 64 bits like Java's String.valueOf, but never with an exponent.
func javaNumber(v float64, bits int) string {
	text := strconv.FormatFloat(v, 'f', -1, bits)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

// formatBytes writes a number of bytes in a readable form, as Java's broker does.
func formatBytes(n int64) string {
	const unit = 1024
	if n < unit {
		return number(n) + " B"
	}

	v, exponent := float64(n)/unit, 0
	for ; v >= unit && exponent < 5; exponent++ {
		v /= unit
	}

	return fmt.Sprintf("%.1f %ciB", v, "KMGTPE"[exponent])
}

func (p *Processor) poolInfo() map[string]string {
	info := map[string]string{
		// Acknowledgements are handled as they are read, so none ever waits.
		"ackThreadPoolQueueSize":                "0",
		"ackThreadPoolQueueCapacity":            "0",
		"ackThreadPoolQueueHeadWaitTimeMills":   "0",
		"EndTransactionQueueSize":               number(p.Pools.EndTransaction.Len()),
		"EndTransactionThreadPoolQueueCapacity": number(p.Pools.EndTransaction.Cap()),
	}

	for _, pool := range []*remoting.Pool{p.Pools.Send, p.Pools.Pull, p.Pools.LitePull, p.Pools.Query} {
		info[pool.Name()+"ThreadPoolQueueSize"] = number(pool.Len())
		info[pool.Name()+"ThreadPoolQueueCapacity"] = number(pool.Cap())
		info[pool.Name()+"ThreadPoolQueueHeadWaitTimeMills"] = number(pool.HeadWait().Milliseconds())
	}

	return info
}

// scheduleInfo returns, for each delay level, the offset of its delivery and the end of its queue.
func (p *Processor) scheduleInfo() map[string]string {
	info := map[string]string{}
	for i := range p.Delay.MaxLevel() {
		if next, end := p.Delay.Progress(i); end > 0 {
			info[fmt.Sprintf("scheduleMessageOffset_%d", i+1)] = fmt.Sprintf("%d,%d", next, end)
		}
	}
	return info
}

// timerInfo returns the timer's part of the runtime info.
func (p *Processor) timerInfo() map[string]string {
	var s timer.State
	if p.Timer != nil && p.Config.Get().TimerWheelEnable {
		s = p.Timer.State()
	}

	return map[string]string{
		"timerReadBehind":   number(int64(s.ReadBehind / time.Second)),
		"timerOffsetBehind": number(s.QueueBehind),
		"timerCongestNum":   number(s.Waiting),
		"timerEnqueueTps":   javaNumber(s.EnqueueTPS, 32),
		"timerDequeueTps":   javaNumber(s.DequeueTPS, 32),
	}
}

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }
