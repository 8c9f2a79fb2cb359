package delay

import (
	"log/slog"
	"testing"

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

func props(kv ...string) string {
	var p []byte
	for i := 0; i < len(kv); i += 2 {
		p = protocol.AppendProperty(p, kv[i], kv[i+1])
	}
	return string(p)
}
