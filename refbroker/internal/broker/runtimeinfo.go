package broker

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/timer"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// runtimeInfo handles GET_BROKER_RUNTIME_INFO, whose answer mqadmin brokerStatus shows.
func (rp *reports) runtimeInfo(r *remoting.Request) {
	st := rp.store.Stats()
	table := map[string]string{}
	for _, part := range []map[string]string{rp.identityInfo(), rp.trafficInfo(&st), rp.storeInfo(&st), rp.poolInfo(), rp.scheduleInfo(), rp.timerInfo()} {
		maps.Copy(table, part)
	}
	replyJSON(r, &protocol.KVTable{Table: table})
}

func (rp *reports) identityInfo() map[string]string {
	cfg := rp.config()
	return map[string]string{
		"brokerActive":                    strconv.FormatBool(!rp.isSlave()),
		"brokerVersionDesc":               protocol.VersionDesc,
		"brokerVersion":                   number(protocol.Version),
		"bootTimestamp":                   number(rp.started.UnixMilli()),
		"runtime":                         runtimeText(time.Since(rp.started)),
		"startAcceptSendRequestTimeStamp": number(cfg.StartAcceptSendRequest),
	}
}

// runtimeText writes a span of time as Java's broker does.
func runtimeText(d time.Duration) string {
	s := int64(d / time.Second)
	return fmt.Sprintf("[ %d days, %d hours, %d minutes, %d seconds ]", s/86400, s/3600%24, s/60%60, s%60)
}

func (rp *reports) trafficInfo(st *store.Stats) map[string]string {
	h := &rp.stats.history
	today, yesterday := rp.stats.days.mornings()
	times := h.putTimes()
	average := 0.0
	if st.PutMessages > 0 {
		average = float64(st.PutBytes) / float64(st.PutMessages)
	}
	return map[string]string{
		"putTps":                      h.rates(func(s *sample) int64 { return s.put }),
		"getFoundTps":                 h.rates(func(s *sample) int64 { return s.found }),
		"getMissTps":                  h.rates(func(s *sample) int64 { return s.miss }),
		"getTotalTps":                 h.rates(func(s *sample) int64 { return s.found + s.miss }),
		"getTransferredTps":           h.rates(func(s *sample) int64 { return s.transferred }),
		"msgPutTotalYesterdayMorning": number(yesterday.put),
		"msgPutTotalTodayMorning":     number(today.put),
		"msgPutTotalTodayNow":         number(rp.stats.userPut.sum.Load()),
		"msgGetTotalYesterdayMorning": number(yesterday.get),
		"msgGetTotalTodayMorning":     number(today.get),
		"msgGetTotalTodayNow":         number(rp.stats.userGet.sum.Load()),
		"putMessageTimesTotal":        number(st.PutMessages),
		"putMessageFailedTimes":       number(st.PutFailed),
		"putMessageSizeTotal":         number(st.PutBytes),
		"putMessageAverageSize":       strconv.FormatFloat(average, 'f', -1, 64),
		"putMessageEntireTimeMax":     number(st.PutMaxMillis),
		"putMessageDistributeTime":    times.String(),
		"putLatency99":                fmt.Sprintf("%.2f", times.quantile(0.99)),
		"putLatency999":               fmt.Sprintf("%.2f", times.quantile(0.999)),
		"getMessageEntireTimeMax":     number(rp.stats.getMax.Load() / int64(time.Millisecond)),
		"dispatchMaxBuffer":           "0", // always 0 in Java too, but monitoring tools expect the key
	}
}

// rates writes the events per second of the last 10, 60 and 600 seconds.
func (h *history) rates(counter func(*sample) int64) string {
	return ratio(h.rate(10, counter)) + " " + ratio(h.rate(60, counter)) + " " + ratio(h.rate(600, counter))
}

// putTimes counts appends by their duration, see store.Stats.PutDistribution.
type putTimes [len(putBuckets)]int64

// putBuckets are the buckets by Java's names, with their upper bounds in ms.
var putBuckets = [...]struct {
	name string
	most float64
}{
	{"[<=0ms]", 0}, {"[0~10ms]", 10}, {"[10~50ms]", 50}, {"[50~100ms]", 100}, {"[100~200ms]", 200}, {"[200~500ms]", 500},
	{"[500ms~1s]", 1000}, {"[1~2s]", 2000}, {"[2~3s]", 3000}, {"[3~4s]", 4000}, {"[4~5s]", 5000}, {"[5~10s]", 10_000},
	{"[10s~]", 10_000},
}

// String writes the times as Java's broker does. Monitors split at each space.
func (p putTimes) String() string {
	var text strings.Builder
	for i, n := range p {
		fmt.Fprintf(&text, "%s:%d ", putBuckets[i].name, n)
	}
	return text.String()
}

// quantile returns the time, in ms, within which a share of the appends was done. As in
// Java, the appends in a bucket count as spread evenly over it.
func (p putTimes) quantile(share float64) float64 {
	var total int64
	for _, n := range p {
		total += n
	}
	rank, low := int64(float64(total)*share), 0.0
	for i, n := range p {
		most := putBuckets[i].most
		if rank <= n {
			return low + (most-low)*float64(rank)/float64(max(n, 1))
		}
		rank, low = rank-n, most
	}
	return low
}

func (rp *reports) storeInfo(st *store.Stats) map[string]string {
	info := map[string]string{
		"dispatchBehindBytes":             number(st.DispatchBehind),
		"pageCacheLockTimeMills":          number(st.PutLockMillis),
		"earliestMessageTimeStamp":        number(st.EarliestStoreTime),
		"commitLogMinOffset":              number(st.CommitLogMin),
		"commitLogMaxOffset":              number(st.CommitLogMax),
		"remainTransientStoreBufferNumbs": number(rp.store.FreeBuffers()),
		"remainHowManyDataToFlush":        byteText(st.CommitLogMax - st.Flushed),
	}
	if staged, pooled := rp.store.UncommittedBytes(); pooled {
		info["remainHowManyDataToCommit"] = byteText(staged)
	}
	maps.Copy(info, rp.diskInfo())
	return info
}

// diskInfo describes the partitions of the store. As in Java, the free space includes the
// part that only root may use.
func (rp *reports) diskInfo() map[string]string {
	use := rp.store.DiskUsage()
	info := map[string]string{
		"commitLogDiskRatio":    javaDouble(use.CommitLog),
		"consumeQueueDiskRatio": javaDouble(use.ConsumeQueue),
	}
	for path, used := range use.Paths {
		info["commitLogDiskRatio_"+path] = javaDouble(used)
	}
	if u, err := rp.fs.Usage(rp.config().StorePathRootDir); err == nil {
		info["commitLogDirCapacity"] = fmt.Sprintf("Total : %s, Free : %s.", byteText(u.Total), byteText(u.Total-u.Used))
	}
	return info
}

// javaDouble writes a number from -1 to 1 in hundredths as Java does.
func javaDouble(v float64) string {
	text := strconv.FormatFloat(v, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}

func ratio(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// byteText writes a number of bytes in a readable form, as Java's broker does.
func byteText(n int64) string {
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

func (rp *reports) poolInfo() map[string]string {
	info := map[string]string{
		// Acknowledgements are handled as they are read, so none ever waits.
		"ackThreadPoolQueueSize":                "0",
		"ackThreadPoolQueueCapacity":            "0",
		"ackThreadPoolQueueHeadWaitTimeMills":   "0",
		"EndTransactionQueueSize":               number(rp.pools.transactions.Len()),
		"EndTransactionThreadPoolQueueCapacity": number(rp.pools.transactions.Cap()),
	}
	for _, p := range []*remoting.Pool{rp.pools.send, rp.pools.pull, rp.pools.litePull, rp.pools.query} {
		info[p.Name()+"ThreadPoolQueueSize"] = number(p.Len())
		info[p.Name()+"ThreadPoolQueueCapacity"] = number(p.Cap())
		info[p.Name()+"ThreadPoolQueueHeadWaitTimeMills"] = number(p.HeadWait().Milliseconds())
	}
	return info
}

// scheduleInfo returns, for each delay level, the offset of its delivery and the end of its queue.
func (rp *reports) scheduleInfo() map[string]string {
	info := map[string]string{}
	for i := range rp.schedule.levels {
		if next, end := rp.schedule.offset(i); end > 0 {
			info[fmt.Sprintf("scheduleMessageOffset_%d", i+1)] = fmt.Sprintf("%d,%d", next, end)
		}
	}
	return info
}

// timerInfo returns the timer's part of the runtime info.
func (rp *reports) timerInfo() map[string]string {
	var s timer.State
	if rp.timer != nil && rp.config().TimerWheelEnable {
		s = rp.timer.State()
	}
	return map[string]string{
		"timerReadBehind":   number(int64(s.ReadBehind / time.Second)),
		"timerOffsetBehind": number(s.QueueBehind),
		"timerCongestNum":   number(s.Waiting),
		"timerEnqueueTps":   javaFloat(s.EnqueueTPS),
		"timerDequeueTps":   javaFloat(s.DequeueTPS),
	}
}

// javaFloat writes a number like Java's String.valueOf(float). It does not handle very
// small and very large ones.
func javaFloat(v float64) string {
	text := strconv.FormatFloat(v, 'f', -1, 32)
	if v == float64(int64(v)) {
		text += ".0"
	}
	return text
}

func number[T int | int32 | int64](n T) string { return strconv.FormatInt(int64(n), 10) }
