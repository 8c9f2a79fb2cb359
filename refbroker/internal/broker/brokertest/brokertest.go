// Package brokertest has the settings, requests and servers that the tests of the broker's packages share. It does
// not import the broker itself, so that tests inside those packages can use it.
package brokertest

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/namesrv"
	"rmqbench/refbroker/protocol"
)

// Config returns the settings of a broker on free ports of 127.0.0.1, with small files in dir.
func Config(dir string) config.Config {
	c := config.Default()
	c.BrokerName = "broker-t"
	c.BrokerIP1 = "127.0.0.1"
	c.BrokerIP2 = "127.0.0.1"
	c.BindAddress = "127.0.0.1"
	c.ListenPort = 0
	c.NamesrvAddr = ""
	c.StorePathRootDir = dir
	c.MappedFileSizeCommitLog = 8 << 20
	c.MappedFileSizeConsumeQueue = 20 * 1000
	c.MaxHashSlotNum = 100
	c.MaxIndexNum = 400

	// A busy machine must not fail a test.
	c.SyncFlushTimeout = 120_000
	c.SlaveTimeout = 120_000
	c.OSPageCacheBusyTimeOutMills = 120_000
	c.BrokerFastFailureEnable = false
	return c
}

// OwnAddress returns a change that gives a broker the usual ports on an OwnHost, so that the ports are still free when the broker
// restarts.
func OwnAddress(t *testing.T) func(*config.Config) {
	host := OwnHost(t)
	return func(c *config.Config) {
		c.BindAddress = host
		c.BrokerIP1 = host
		c.BrokerIP2 = host
		c.ListenPort = 10911
	}
}

// OwnHost returns a loopback address that no other test uses. It skips the test except on Linux.
func OwnHost(t *testing.T) string {
	if runtime.GOOS != "linux" {
		t.Skip("loopback addresses other than 127.0.0.1 need Linux")
	}
	return fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 2+rand.IntN(250))
}

// AsSlave configures a readable slave with id 1.
func AsSlave(c *config.Config) {
	c.BrokerRole = config.RoleSlave
	c.BrokerID = 1
	c.SlaveReadEnable = true
}

// WithFastRevive makes unacknowledged messages visible again soon.
func WithFastRevive(c *config.Config) {
	c.TimerPrecisionMs = 100
	c.ReviveInterval = 20
}

// WithNameServer returns change, extended to register the broker with a name server.
func WithNameServer(names *namesrv.NameServer, change func(*config.Config)) func(*config.Config) {
	return func(c *config.Config) {
		c.NamesrvAddr = names.Addr().String()
		change(c)
	}
}

// Log returns a logger that writes errors to the test's output.
func Log(t *testing.T) *slog.Logger {
	return slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
}

// Fields returns header fields from alternating keys and values.
func Fields(kv ...string) protocol.Fields {
	var f protocol.Fields
	for i := 0; i < len(kv); i += 2 {
		f = append(f, protocol.Field{Key: kv[i], Value: kv[i+1]})
	}
	return f
}

// Props returns encoded message properties from alternating keys and values.
func Props(kv ...string) string {
	var p []byte
	for i := 0; i < len(kv); i += 2 {
		p = protocol.AppendProperty(p, kv[i], kv[i+1])
	}
	return string(p)
}

// NumberedBodies returns the bodies m0, m1 and so on, for the numbers in [from, to).
func NumberedBodies(from, to int) (all []string) {
	for i := range to - from {
		all = append(all, fmt.Sprint("m", from+i))
	}
	return all
}

// NumberedTopics returns the topics T0, T1 and so on, for the numbers in [from, to).
func NumberedTopics(from, to int) map[string]protocol.TopicConfig {
	all := map[string]protocol.TopicConfig{}
	for i := from; i < to; i++ {
		name := "T" + strconv.Itoa(i)
		all[name] = protocol.NewTopicConfig(name)
	}
	return all
}

// CloneResponse copies a response, whose memory the connection reuses when a callback returns.
func CloneResponse(resp *protocol.Command) *protocol.Command {
	own := *resp
	own.Remark = strings.Clone(resp.Remark)
	own.Body = bytes.Clone(resp.Body)
	own.Fields = slices.Clone(resp.Fields)
	for i, f := range own.Fields {
		own.Fields[i] = protocol.Field{Key: strings.Clone(f.Key), Value: strings.Clone(f.Value)}
	}
	return &own
}
