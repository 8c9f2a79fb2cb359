package meta

import (
	"log/slog"
	"strconv"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/protocol"
)

// testConfig returns settings with small files in dir.
func testConfig(dir string) config.Config {
	c := config.Default()
	c.BrokerName, c.NamesrvAddr, c.StorePathRootDir = "broker-t", "", dir
	c.MappedFileSizeCommitLog, c.MappedFileSizeConsumeQueue, c.MaxHashSlotNum, c.MaxIndexNum = 8<<20, 20*1000, 100, 400
	return c
}

func testLog(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
}

// fields makes fields of keys and values.
func fields(kv ...string) protocol.Fields {
	var f protocol.Fields
	for i := 0; i < len(kv); i += 2 {
		f = append(f, protocol.Field{Key: kv[i], Value: kv[i+1]})
	}
	return f
}

// eventually waits for a condition.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(2 * time.Millisecond) {
		if ok() {
			return
		}
	}
	t.Fatalf("not in time: %s", what)
}

// NumberedTopics returns topics T0, T1 and so on, from one number up to another.
func NumberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

func sqlSub(topic, expression string, version int64) protocol.SubscriptionData {
	return protocol.SubscriptionData{Topic: topic, SubString: expression, SubVersion: version, ExpressionType: protocol.ExpressionSQL92}
}
