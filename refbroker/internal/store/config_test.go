package store

import "testing"

func TestConfigCheck(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name   string
		change func(c *Config)
		ok     bool
	}{
		{"defaults", func(c *Config) {}, true},
		{"no root", func(c *Config) { c.StorePathRootDir = "" }, false},
		{"comma in the root", func(c *Config) { c.StorePathRootDir = "/some,where" }, false},
		{"comma in the root, log elsewhere", func(c *Config) {
			c.StorePathRootDir = "/some,where"
			c.StorePathCommitLog = "/log"
		}, true},
		{"unknown flush", func(c *Config) { c.FlushDiskType = "LAZY" }, false},
		{"tiny log file", func(c *Config) { c.MappedFileSizeCommitLog = 100 }, false},
		{"no queue file", func(c *Config) { c.MappedFileSizeConsumeQueue = 0 }, false},
		{"no slots", func(c *Config) { c.MaxHashSlotNum = 0 }, false},
		{"no entries", func(c *Config) { c.MaxIndexNum = 1 }, false},
		{"no interval", func(c *Config) { c.FlushIntervalCommitLog = 0 }, false},
		{"bad delay", func(c *Config) { c.MessageDelayLevel = "1s 5x" }, false},
		{"delay without number", func(c *Config) { c.MessageDelayLevel = "s" }, false},
	} {
		c := DefaultConfig()
		c.StorePathRootDir = "/somewhere"
		row.change(&c)
		if err := c.Check(); (err == nil) != row.ok {
			t.Errorf("%s: %v", row.name, err)
		}
	}

	c := DefaultConfig()
	c.StorePathRootDir = "/a"
	c.MappedFileSizeConsumeQueue = 61
	if err := c.Check(); err != nil || c.MappedFileSizeConsumeQueue != 80 || c.StorePathCommitLog != "/a/commitlog" {
		t.Errorf("%+v %v", c, err)
	}
}
