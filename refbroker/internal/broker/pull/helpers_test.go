package pull

import (
	"log/slog"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/config"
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
