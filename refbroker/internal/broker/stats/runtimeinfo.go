package stats

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/store"
)

// RuntimeInfo returns the traffic entries of GET_BROKER_RUNTIME_INFO.
func (s *Stats) RuntimeInfo(st *store.Stats) map[string]string {
	h := &s.history
	today, yesterday := s.days.dayStarts()
	times := h.putTimes()
	average := 0.0
	if st.PutMessages > 0 {
		average = float64(st.PutBytes) / float64(st.PutMessages)
	}
	return map[string]string{
		"putTps":                      h.formatRates(func(x *sample) int64 { return x.put }),
		"getFoundTps":                 h.formatRates(func(x *sample) int64 { return x.found }),
		"getMissTps":                  h.formatRates(func(x *sample) int64 { return x.miss }),
		"getTotalTps":                 h.formatRates(func(x *sample) int64 { return x.found + x.miss }),
		"getTransferredTps":           h.formatRates(func(x *sample) int64 { return x.transferred }),
		"msgPutTotalYesterdayMorning": fmt.Sprint(yesterday.put),
		"msgPutTotalTodayMorning":     fmt.Sprint(today.put),
		"msgPutTotalTodayNow":         fmt.Sprint(s.userPut.sum.Load()),
		"msgGetTotalYesterdayMorning": fmt.Sprint(yesterday.get),
		"msgGetTotalTodayMorning":     fmt.Sprint(today.get),
		"msgGetTotalTodayNow":         fmt.Sprint(s.userGet.sum.Load()),
		"putMessageTimesTotal":        fmt.Sprint(st.PutMessages),
		"putMessageFailedTimes":       fmt.Sprint(st.PutFailed),
		"putMessageSizeTotal":         fmt.Sprint(st.PutBytes),
		"putMessageAverageSize":       strconv.FormatFloat(average, 'f', -1, 64),
		"putMessageEntireTimeMax":     fmt.Sprint(st.PutMaxMillis),
		"putMessageDistributeTime":    times.String(),
		"putLatency99":                fmt.Sprintf("%.2f", times.quantile(0.99)),
		"putLatency999":               fmt.Sprintf("%.2f", times.quantile(0.999)),
		"getMessageEntireTimeMax":     fmt.Sprint(s.getMax.Load() / int64(time.Millisecond)),
		"dispatchMaxBuffer":           "0", // always 0 in Java too, but monitoring tools expect the key
	}
}

// formatRates writes the events per second of the last 10, 60 and 600 seconds.
func (h *history) formatRates(counter func(*sample) int64) string {
	return formatRate(h.rate(10, counter)) + " " + formatRate(h.rate(60, counter)) + " " + formatRate(h.rate(600, counter))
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

// String formats the counts as Java does. Monitoring tools split the text at each space.
func (p putTimes) String() string {
	var text strings.Builder
	for i, n := range p {
		fmt.Fprintf(&text, "%s:%d ", putBuckets[i].name, n)
	}
	return text.String()
}

// quantile returns a quantile of the append times, in ms. As in Java, it interpolates linearly within a bucket.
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

func formatRate(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
