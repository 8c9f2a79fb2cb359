//go:build soak && java

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// The workloads differ in which clients have their features. Each group must receive messages, and no threshold may be missed.
const (
	featuresOfRemoting = `
topics: {logs: , orders: {queues: 4}, reminders: , payments: , quotes: , files: , metrics: }
producers:
  logger: {topic: logs, batch: 4, tags: [a, b], properties: {region: [cn, us]}}
  shop: {topic: orders, ordered: true, keys: {kind: uniform, count: 20}}
  reminder: {topic: reminders, delay: {level: 1}}
  bank: {topic: payments, transaction: {commit: 70%, rollback: 30%}}
  trader: {topic: quotes, request: true, timeout: 10s}
  uploader: {topic: files, size: 8KiB, compression: zlib}
  sensor: {topic: metrics, oneWay: true}
consumers:
  desk: {topic: quotes, reply: 128B}
  tagged: {topic: logs, tags: [a], mode: pull, members: 2}
  sql: {topic: logs, sql: "region = 'cn'"}
  indexer: {topic: logs, batch: 10, processing: 100ms, fail: {share: 2%, attempts: 1}}
  screens: {topic: logs, broadcast: true, members: 2}
  status: {topic: orders, mode: orderly, members: 2, processing: 1ms, fail: {share: 5%, attempts: 1}}
  due: {topic: reminders}
  settlement: {topic: payments, fail: {share: 5%, attempts: 1}}
  archive: {topic: files}
  monitor: {topic: metrics}
phases:
  load: {duration: 4s, arrivals: {logger: 20/s, shop: 10/s, reminder: 5/s, bank: 10/s, trader: 5/s, uploader: 5/s, sensor: 5/s}}
  drain: {duration: 1m}
thresholds: [lost == 0, outOfOrder == 0]
`

	featuresOfRemoting5 = `
topics: {reminders: , payments: , files: , shards: {count: 3, queues: 2}, tickets: {queues: 8}}
producers:
  reminder: {topic: reminders, delay: 2s}
  bank: {topic: payments, transaction: {commit: 60%, rollback: 20%, unknown: 20%, check: {commit: 50%, rollback: 50%}}}
  fast: {topic: files, size: 8KiB, compression: lz4}
  small: {topic: files, size: 8KiB, compression: zstd}
  sharded: {topic: shards}
  support: {topic: tickets, priority: {0: 50%, 7: 50%}}
consumers:
  due: {topic: reminders, from: last}
  settlement: {topic: payments}
  archive: {topic: files, mode: pop, invisible: 10s, fail: {share: 5%, attempts: 1}}
  gather: {topic: shards}
  agents: {topic: tickets}
phases:
  load: {duration: 4s, arrivals: {reminder: 5/s, bank: 10/s, fast: 5/s, small: 5/s, sharded: 20/s, support: 10/s}}
  drain: {duration: 2m}
thresholds: [lost == 0]
`

	featuresOfGRPC = `
topics: {logs: , orders: {queues: 4}, reminders: , payments: }
producers:
  logger: {topic: logs, tags: [a, b], properties: {region: [cn, us]}}
  shop: {topic: orders, ordered: true, keys: {kind: uniform, count: 20}}
  reminder: {topic: reminders, delay: 2s}
  bank: {topic: payments, transaction: {commit: 70%, rollback: 30%}}
consumers:
  tagged: {topic: logs, tags: [a], mode: pull, members: 2, threads: 2}
  indexer: {topic: logs, mode: pop, threads: 1, batch: 10, processing: 100ms}
  sql: {topic: logs, sql: "region = 'cn'"}
  status: {topic: orders, mode: orderly, members: 2, processing: 1ms, fail: {share: 5%, attempts: 1}}
  due: {topic: reminders}
  settlement: {topic: payments, fail: {share: 5%, attempts: 1}}
phases:
  load: {duration: 4s, arrivals: {logger: 20/s, shop: 10/s, reminder: 10/s, bank: 10/s}}
  drain: {duration: 1m}
thresholds: [lost == 0, outOfOrder == 0]
`

	popConsumer = `
producers: {shop: }
consumers: {archive: {mode: pop}}
phases: {load: {duration: 4s, arrivals: 10/s}, drain: {duration: 30s}}
thresholds: [lost == 0]
`

	consumerEvents = `
topics: {orders: {queues: 4}}
producers: {shop: }
consumers: {fulfilment: {members: 2}, analytics: }
phases:
  calm: {duration: 4s, arrivals: 50/s}
  churn:
    duration: 10s
    arrivals: 50/s
    events:
      - {at: 0s, members: {fulfilment: 3}}
      - {at: 1s, pause: {group: analytics, for: 2s}}
      - {at: 4s, members: {fulfilment: 1}}
      - {at: 6s, rewind: {group: analytics, phase: calm}}
  drain: {duration: 1m}
thresholds: [lost == 0]
`
)

// TestSoakClientJavaFeatures runs every kind of message and consumer with Java's clients, against Java's brokers and proxies.
func TestSoakClientJavaFeatures(t *testing.T) {
	type load struct{ name, workload, client, flags string }

	for _, c := range []struct {
		profile, version string
		loads            []load
	}{
		{"java4-acl", "4.9.7", []load{
			{"remoting", featuresOfRemoting, "rocketmq-client 4.9.7", "--set client.version=4.9.7"},
			{"events", consumerEvents, "rocketmq-client 4.9.7", "--set client.version=4.9.7"},
		}},
		{"java-single", "5.5.1", []load{
			{"remoting", featuresOfRemoting, "rocketmq-client 5.5.1", "--set client.version=5.5.1"},
			{"remoting5", featuresOfRemoting5, "rocketmq-client 5.3.3", ""},
			{"old-pop", popConsumer, "rocketmq-client 5.1.1", "--set client.version=5.1.1"},
			{"events", consumerEvents, "rocketmq-client 5.3.3", "--set namespace=shop --set tls=true"},
		}},
		{"java-proxy", "5.3.3", []load{
			{"grpc", featuresOfGRPC, "rocketmq-client-java 5.2.0", ""},
			{"old-grpc", featuresOfGRPC, "rocketmq-client-java 5.0.8", "--set client.version=5.0.8"},
		}},
	} {
		t.Run(c.version, func(t *testing.T) {
			target := startForFeatures(t, c.profile, c.version)
			for _, l := range c.loads {
				t.Run(l.name, func(t *testing.T) {
					runFeatures(t, l.workload, l.client, slices.Concat(target, strings.Fields(l.flags)))
				})
			}
		})
	}
}

// startForFeatures starts a Java cluster, and returns the flags with which a run reaches it.
func startForFeatures(t *testing.T, profile, version string) []string {
	p := harness.Profile(t, profile, map[string]string{
		"enablePropertyFilter": "true", "transactionCheckInterval": "2000", "timerWheelEnable": "true",
	})
	p.Java.Version = version
	p.Java.Options = append(p.Java.Options, "-Dtls.server.mode=permissive")

	access, err := wire.NewAccess(p.Access.AccessKey, p.Access.SecretKey, false, "")
	harness.Must(t, err)
	cluster := harness.StartProfile(t, p, profiles.Options{Admin: access})

	flags := []string{"--namesrv", cluster.NameServers()[0]}
	if p.Access.AccessKey != "" {
		flags = append(flags, "--set", "accessKey="+p.Access.AccessKey, "--set", "secretKey="+p.Access.SecretKey)
	}
	if proxies := cluster.Endpoints(profiles.GRPC); len(proxies) > 0 {
		flags = append(flags, "--endpoint", proxies[0])
	}
	return flags
}

func runFeatures(t *testing.T, workload, client string, flags []string) {
	path := filepath.Join(t.TempDir(), "features.yaml")
	harness.Must(t, os.WriteFile(path, []byte(workload+"limits: {lateness: 1m}\n"), 0o600))

	c := rmqbench(t, slices.Concat([]string{"run", path, "--out", "out"}, strings.Fields(coldJavaClient), flags)...)
	c.Env = append(c.Env, harness.QuickClientJVM())
	c.run(t, 0)
	t.Log(c.stdout)

	run := c.record(t, "out").Run
	if run.Client != client {
		t.Errorf("the client is %q, want %q", run.Client, client)
	}
	for _, group := range run.Ledger.Groups {
		if group.Received == 0 {
			t.Errorf("a group has received nothing: %+v", group)
		}
	}
}
