package kafka

import (
	"errors"
	"regexp"
	"strconv"
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/workloads/driver"
)

const (
	benchTopic    = "bench"
	benchMessages = 200_000
	benchSize     = 1024
	benchInFlight = 32 << 10 // as many as fit into the Java client's buffer.memory
)

// BenchmarkAgainstProducerPerformance alternates the driver with Kafka's own tool, and reports the ratio of their
// rates. Both have one producer with the driver's settings. Each iteration takes about ten seconds: use -benchtime 3x.
func BenchmarkAgainstProducerPerformance(b *testing.B) {
	profile := must(profiles.Load("kafka-single"))(b)
	version := profile.Java.Version
	tools, err := javadist.Product{Name: "Kafka-tools", Version: version, MinJava: 17, Artifacts: []string{
		"org.apache.kafka:kafka-tools:" + version,
	}}.Fetch(b.Context(), func(i18n.Message) {})
	if errors.Is(err, javadist.ErrNoJava) {
		b.Skip(err)
	}
	must(tools, err)(b)
	cluster := must(profile.Start(b.Context(), profiles.Options{Data: b.TempDir()}))(b)
	defer func() { _ = cluster.Stop(b.Context()) }()
	options := driver.Options{Addresses: []string{cluster.Nodes()[0].Address}}
	admin := must(NewAdmin(options))(b).(*Admin)
	defer func() { _ = admin.Close() }()
	must(admin.CreateTopics(b.Context(), []string{benchTopic}, 8, ""))(b)

	driverRate(b, options) // warms up the broker
	var ours, theirs float64
	for b.Loop() {
		out := must(tools.Run(b.Context(), "org.apache.kafka.tools.ProducerPerformance", "--topic", benchTopic, "--throughput", "-1",
			"--warmup-records", strconv.Itoa(benchMessages), "--num-records", strconv.Itoa(2*benchMessages),
			"--record-size", strconv.Itoa(benchSize), "--bootstrap-server", options.Addresses[0], "--command-property",
			"acks=all", "linger.ms=0", "retries=0", "enable.idempotence=false", "max.in.flight.requests.per.connection=5",
			"batch.size="+strconv.Itoa(maxBatchBytes), "max.request.size="+strconv.Itoa(8*maxBatchBytes),
			"partitioner.class=org.apache.kafka.clients.producer.RoundRobinPartitioner"))(b)

		steady := regexp.MustCompile(`steady state records sent, ([\d.]+) records/sec`).FindStringSubmatch(out)
		if steady == nil {
			b.Fatal(out)
		}

		tool := must(strconv.ParseFloat(steady[1], 64))(b)
		own := driverRate(b, options)
		b.Logf("ProducerPerformance %.0f/s, driver %.0f/s", tool, own)
		theirs, ours = theirs+tool, ours+own
	}
	b.ReportMetric(ours/theirs, "driver/tool")
	if ours < 0.9*theirs {
		b.Errorf("the driver reaches %.0f%% of the tool's rate, want 90%%", 100*ours/theirs)
	}
}

// driverRate returns the messages per second that one producer gets acknowledged.
func driverRate(b *testing.B, options driver.Options) float64 {
	free := make(chan *driver.Message, benchInFlight)
	body := make([]byte, benchSize)
	for range benchInFlight {
		free <- &driver.Message{Topic: benchTopic, Queue: -1, Body: body}
	}

	p := must(must(New(options))(b).NewProducer(b.Context(), driver.ProducerConfig{
		Topic: benchTopic, MaxInFlight: benchInFlight, Timeout: 2 * time.Minute, Done: func(m *driver.Message, r driver.Result) {
			if r.Outcome != driver.Acked && !b.Failed() {
				b.Errorf("%+v", r)
			}
			free <- m
		},
	}))(b)

	begin := time.Now()

	for range benchMessages {
		p.Send(<-free)
	}

	must(0, p.Close(b.Context()))(b)
	return benchMessages / time.Since(begin).Seconds()
}

func must[T any](value T, err error) func(testing.TB) T {
	return func(tb testing.TB) T {
		tb.Helper()
		if err != nil {
			tb.Fatal(err)
		}
		return value
	}
}
