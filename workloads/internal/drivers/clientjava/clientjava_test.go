package clientjava

import (
	"archive/zip"
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles/target"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// These tests need no Java. Those with the real clients are in test/e2e and test/hostile.

func TestClientOptions(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		protocol driver.Protocol
		client   map[string]string
		want     string
	}{
		{driver.Remoting, map[string]string{"version": "4.9.8", "retryTimesWhenSendFailed": "0"}, ""},
		{driver.Remoting, map[string]string{"version": "4.8.0"}, "from 4.9.0 on"},
		{driver.Remoting, map[string]string{"version": "5.3.3</version>"}, "want a version of rocketmq-client"},
		{driver.GRPC, map[string]string{"version": "4.9.8"}, "want a version of rocketmq-client-java"},
		{driver.Remoting, map[string]string{"version": "5.3.3", "jars": "lib"}, "leave one of them out"},
		{driver.Remoting, map[string]string{"pollNameServerInterval": "5s"}, "want milliseconds"},
		{driver.Remoting, map[string]string{"pollNameServerInterval": "0"}, "want milliseconds"},
		{driver.Remoting, map[string]string{"consumeThreadMax": "64"}, "consumers.NAME.threads"},
	} {
		_, err := describe(driver.Options{Protocol: c.protocol, Client: c.client})
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%v over %s: error %v, want %q", c.client, c.protocol, err, c.want)
		}
	}
}

func TestFeaturesFollowTheVersion(t *testing.T) {
	t.Parallel()

	for version, hasPop := range map[string]bool{"4.9.8": false, "5.1.4": true, "": true} {
		c, err := describe(driver.Options{Protocol: driver.Remoting, Client: map[string]string{"version": version}})
		if err != nil || c.Unsupported(workloads.PopMode).IsZero() != hasPop {
			t.Errorf("version %q: %v, POP: %s", version, err, c.Unsupported(workloads.PopMode))
		}
	}
}

func TestRoutePollIntervalFollowsTheSetting(t *testing.T) {
	t.Parallel()

	d, err := New(driver.Options{Protocol: driver.Remoting, Client: map[string]string{"pollNameServerInterval": "5000"}})
	if err != nil {
		t.Fatal(err)
	}
	if got := d.(driver.RoutePoller).RoutePollInterval(); got != 5*time.Second {
		t.Errorf("interval %s", got)
	}
}

func writeJar(t *testing.T, path string, files map[string]string) {
	t.Helper()

	file, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}

	jar := zip.NewWriter(file)
	for name, text := range files {
		w, createErr := jar.Create(name)
		_, writeErr := w.Write([]byte(text))
		err = errors.Join(err, createErr, writeErr)
	}
	if err := errors.Join(err, jar.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestListJars(t *testing.T) {
	t.Parallel()

	lib := t.TempDir()
	writeJar(t, filepath.Join(lib, "netty.jar"), nil)
	writeJar(t, filepath.Join(lib, "renamed.jar"), map[string]string{
		remotingLibrary.classFile: "",
		"META-INF/maven/org.apache.rocketmq/rocketmq-client/pom.properties": "groupId=org.apache.rocketmq\r\nversion=4.9.4\r\n",
	})
	for _, classpath := range []string{lib, lib + "/*", lib + "/netty.jar:" + lib + "/renamed.jar"} {
		if jars, version, err := listJars(classpath, &remotingLibrary); err != nil || len(jars) != 2 || version != "4.9.4" {
			t.Errorf("%s: jars %v of version %q, error %v", classpath, jars, version, err)
		}
	}

	other := t.TempDir()
	writeJar(t, filepath.Join(other, "shop.jar"), map[string]string{"BOOT-INF/lib/rocketmq-client-java-5.0.8.jar": ""})
	if err := os.WriteFile(filepath.Join(other, "page.jar"), []byte("<html>"), 0o644); err != nil {
		t.Fatal(err)
	}

	for classpath, want := range map[string]string{
		lib:                  "is the client for the other protocol",
		lib + "/netty.jar":   "has no rocketmq-client-java",
		lib + "/missing.jar": "no such file",
		other + "/shop.jar":  "unpack it",
		other + "/page.jar":  "is not a jar",
	} {
		if _, _, err := listJars(classpath, &grpcLibrary); !errors.Is(err, target.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want a usage error with %q", classpath, err, want)
		}
	}
}

// attempt is an Outcome of the adapter.
type attempt struct {
	kind   outcomeKind
	code   int
	remark string
}

func (e *encoder) putLong(n int64) { e.buffer = binary.BigEndian.AppendUint64(e.buffer, uint64(n)) }

func (a attempt) encode(e *encoder) {
	e.putInt(int(a.kind))
	e.putInt(a.code)
	e.putString(a.remark)
	e.putString("broker-a")
	e.putInt(3)
	e.putLong(42)
	e.putString("7F000001")
}

func TestOutcomes(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		attempt
		isGRPC bool
		want   driver.Outcome
	}{
		{attempt{outcomeResponse, 0, ""}, false, driver.Acked},
		{attempt{outcomeResponse, 0, ""}, true, driver.Acked},
		{attempt{outcomeResponse, 12, ""}, false, driver.FlushSlaveTimeout},
		{attempt{outcomeResponse, 2, "[TIMEOUT_CLEAN_QUEUE]broker busy"}, false, driver.Busy},
		{attempt{outcomeResponse, 42900, "too many requests"}, true, driver.Busy},
		{attempt{outcomeResponse, 50001, "connection to the broker closed"}, true, driver.Broken},
		{attempt{outcomeGRPCStatus, 0, "DEADLINE_EXCEEDED: deadline exceeded after 2.9s"}, true, driver.Timeout},
		{attempt{outcomeGRPCStatus, 0, "UNAUTHENTICATED"}, true, driver.Rejected},
		{attempt{outcomeGRPCStatus, 0, "UNAVAILABLE: io exception"}, true, driver.Broken},
		{attempt{outcomeGRPCStatus, 0, "OK"}, true, driver.Broken},
		{attempt{outcomeUnsent, 0, "connect to 127.0.0.1:1 failed"}, false, driver.Unsent},
	} {
		var e encoder
		c.encode(&e)
		if got := decodeOutcome(&decoder{e.buffer}, c.isGRPC); got.Outcome != c.want {
			t.Errorf("%+v is %s, want %s", c.attempt, got.Outcome, c.want)
		}
	}
}

// jvmAhead is how far the clock of newFakeJVM is ahead of the driver's.
const jvmAhead = 1000 * time.Hour

// newFakeJVM returns a jvm without a process, which discards its commands. The test passes frames to handleFrame.
func newFakeJVM(t *testing.T) *jvm {
	commands, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}

	j := &jvm{installed: installation{library: &remotingLibrary}, commands: commands, epoch: time.Now()}
	j.ctx, j.fail = context.WithCancelCause(t.Context())
	j.clockOffset.Store(-int64(jvmAhead))
	t.Cleanup(func() { _ = commands.Close() })
	return j
}

func addProducer(j *jvm, cfg driver.ProducerConfig) *producer {
	p := &producer{jvm: j, id: 1, cfg: cfg, brokers: map[string]string{}}
	j.producers.add(p.id, p)
	return p
}

// resultFrame returns the fields of a result for the first slot of the producer from addProducer.
func resultFrame(a attempt, isFinal bool, started, completed time.Duration) []byte {
	var e encoder
	e.putInt(1)
	e.putInt(0)
	e.putBool(isFinal)
	e.putLong(int64(jvmAhead + started))
	e.putLong(int64(jvmAhead + completed))
	a.encode(&e)
	return e.buffer
}

func TestRetriesAreReportedWithTheTimesOfTheJVM(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		var outcomes []driver.Outcome
		var last driver.Result
		record := func(_ *driver.Message, r driver.Result) {
			outcomes = append(outcomes, r.Outcome)
			last = r
		}

		j := newFakeJVM(t)
		addProducer(j, driver.ProducerConfig{Done: record, Resend: record}).Send(&driver.Message{Body: []byte("order")})

		// The first attempt may have stored the message, so the rejection of the second does not prove that the send has failed.
		time.Sleep(50 * time.Millisecond)
		const started, completed = 2 * time.Millisecond, 45 * time.Millisecond
		j.handleFrame(frameResult, &decoder{resultFrame(attempt{kind: outcomeBroken}, false, started, 0)}, j.now())
		j.handleFrame(frameResult, &decoder{resultFrame(attempt{code: 14}, true, started, completed)}, j.now())

		if !slices.Equal(outcomes, []driver.Outcome{driver.Broken, driver.Broken}) || last.Code != 14 {
			t.Errorf("outcomes %v, the last with code %d", outcomes, last.Code)
		}
		if last.Queued != started || last.Age != 5*time.Millisecond {
			t.Errorf("queued for %s, and the result is %s old", last.Queued, last.Age)
		}
	})
}

func TestEachSendGetsOneResult(t *testing.T) {
	t.Parallel()

	var outcomes []driver.Outcome
	j := newFakeJVM(t)
	record := func(_ *driver.Message, r driver.Result) { outcomes = append(outcomes, r.Outcome) }
	p := addProducer(j, driver.ProducerConfig{Done: record})

	p.Send(new(driver.Message))
	p.abandonSends(driver.Broken)
	j.handleFrame(frameResult, &decoder{resultFrame(attempt{}, true, 0, 0)}, 0)
	p.Send(new(driver.Message))

	if want := []driver.Outcome{driver.Broken, driver.Abandoned}; !slices.Equal(outcomes, want) {
		t.Errorf("outcomes %v, want %v", outcomes, want)
	}
}

func TestSendAndDeliveryDoNotAllocate(t *testing.T) {
	j := newFakeJVM(t)
	p := addProducer(j, driver.ProducerConfig{Done: func(*driver.Message, driver.Result) {}})
	message := &driver.Message{Tag: "paid", Key: "order-1", DelayLevel: 3, Body: make([]byte, 1024)}
	result := resultFrame(attempt{}, true, 0, 0)

	isRight := false
	j.consumers.add(2, &consumer{jvm: j, cfg: driver.ConsumerConfig{HandlesAtOnce: true, Handle: func(r *driver.Received) error {
		isRight = r.Topic == "orders" && r.Retry && r.Tag == "paid" && r.Attempt == 1 && string(r.Body) == "order"
		return nil
	}}})

	var e encoder
	e.putInt(2)
	e.putInt(unawaited)
	e.putLong(int64(jvmAhead))
	e.putInt(1)
	e.putString("%RETRY%billing")
	e.putString("broker-a")
	e.putInt(0)
	e.putLong(7)
	e.putLong(1)
	e.putInt(1)
	e.putInt(0)
	e.putMap(map[string]string{"TAGS": "paid", "RETRY_TOPIC": "orders"})
	e.putString("order")

	var fields decoder
	allocations := testing.AllocsPerRun(100, func() {
		p.Send(message)
		fields.rest = result
		j.handleFrame(frameResult, &fields, 0)
		fields.rest = e.buffer
		j.handleFrame(frameDelivery, &fields, 0)
	})
	if allocations > 0 || !isRight {
		t.Errorf("%v allocations; the delivery was right: %v", allocations, isRight)
	}
}

func TestTraceTopicsAreSideEffects(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		client map[string]string
		want   string
	}{
		{nil, ""},
		{map[string]string{"enableTrace": "false"}, ""},
		{map[string]string{"enableTrace": "TRUE"}, "RMQ_SYS_TRACE_TOPIC"},
		{map[string]string{"enableMsgTrace": "true"}, "RMQ_SYS_TRACE_TOPIC"},
		{map[string]string{"enableTrace": "true", "enableMsgTrace": "true"}, "RMQ_SYS_TRACE_TOPIC"},
		{map[string]string{"enableTrace": "true", "traceTopic": "orders"}, "orders"},
		{map[string]string{"traceTopic": "orders", "customizedTraceTopic": "audit"}, "orders audit"},
	} {
		capabilities, err := describe(driver.Options{Protocol: driver.Remoting, Client: c.client})
		if got := strings.Join(capabilities.SideEffects.TraceTopics, " "); err != nil || got != c.want {
			t.Errorf("%v: trace topics %q, want %q; error: %v", c.client, got, c.want, err)
		}
	}
}
