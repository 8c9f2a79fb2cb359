package broker

import (
	"regexp"
	"runtime"
	"strconv"
	"testing"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// TestRuntimeInfo compares the response with Java's. Monitoring tools parse it, and fail if
// one value is missing or has another form.
func TestRuntimeInfo(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.PullAll("T", 0, 1)

	table := p.runtimeInfo()
	const size = `[\d.]+ ([KMGTPE]i)?B`
	for pattern, keys := range map[string][]string{
		`-?\d+`: {
			"bootTimestamp", "putMessageEntireTimeMax", "putMessageTimesTotal", "putMessageFailedTimes", "putMessageSizeTotal",
			"dispatchMaxBuffer", "getMessageEntireTimeMax", "commitLogMinOffset", "commitLogMaxOffset", "brokerVersion",
			"msgPutTotalYesterdayMorning", "msgPutTotalTodayMorning", "msgPutTotalTodayNow",
			"msgGetTotalYesterdayMorning", "msgGetTotalTodayMorning", "msgGetTotalTodayNow",
			"dispatchBehindBytes", "pageCacheLockTimeMills", "earliestMessageTimeStamp", "startAcceptSendRequestTimeStamp",
			"timerReadBehind", "timerOffsetBehind", "timerCongestNum",
			"sendThreadPoolQueueSize", "sendThreadPoolQueueCapacity", "sendThreadPoolQueueHeadWaitTimeMills",
			"pullThreadPoolQueueSize", "pullThreadPoolQueueCapacity", "pullThreadPoolQueueHeadWaitTimeMills",
			"litePullThreadPoolQueueSize", "litePullThreadPoolQueueCapacity", "litePullThreadPoolQueueHeadWaitTimeMills",
			"queryThreadPoolQueueSize", "queryThreadPoolQueueCapacity", "queryThreadPoolQueueHeadWaitTimeMills",
			"ackThreadPoolQueueSize", "ackThreadPoolQueueCapacity", "ackThreadPoolQueueHeadWaitTimeMills",
			"EndTransactionQueueSize", "EndTransactionThreadPoolQueueCapacity",
		},
		`-?\d+(\.\d+)?`: {
			"putMessageAverageSize", "commitLogDiskRatio", "consumeQueueDiskRatio", "timerEnqueueTps", "timerDequeueTps",
		},
		`\d+\.\d\d`:            {"putLatency99", "putLatency999"},
		`[\d.]+ [\d.]+ [\d.]+`: {"putTps", "getFoundTps", "getMissTps", "getTotalTps", "getTransferredTps"},
		`(\[\S+\]:\d+ ){13}`:   {"putMessageDistributeTime"},
		size:                   {"remainHowManyDataToFlush"},
		"Total : " + size + ", Free : " + size + `\.`:     {"commitLogDirCapacity"},
		`\[ 0 days, 0 hours, \d+ minutes, \d+ seconds \]`: {"runtime"},
		"true":       {"brokerActive"},
		"2147483647": {"remainTransientStoreBufferNumbs"},
		`V5_3_\d`:    {"brokerVersionDesc"},
	} {
		for _, key := range keys {
			if got, ok := table[key]; !regexp.MustCompile("^(" + pattern + ")$").MatchString(got) {
				t.Errorf("%s is %q (there: %t), want %s", key, got, ok, pattern)
			}
		}
	}
}

func (p *connectedBroker) runtimeInfo() map[string]string {
	p.T.Helper()
	var table protocol.KVTable
	if err := protocol.Unmarshal(p.MustCall(protocol.CodeGetBrokerRuntimeInfo, nil, nil).Body, &table); err != nil {
		p.T.Fatal(err)
	}
	return table.Table
}

// TestSettingsForTools: the settings for mqadmin override those from a Java broker's file.
func TestSettingsForTools(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) {
		c.File, _ = conf.Parse("f", []byte("useTLS=false"))
		c.Enable = "true"
	})

	got, err := conf.Parse("answer", p.MustCall(protocol.CodeGetBrokerConfig, nil, nil).Body)
	if err != nil {
		t.Fatal(err)
	}

	for key, want := range map[string]string{"useTLS": "true", "clientCallbackExecutorThreads": strconv.Itoa(runtime.NumCPU())} {
		if value, _ := got.Get(key); value != want {
			t.Errorf("%s is %q, want %q", key, value, want)
		}
	}
}
