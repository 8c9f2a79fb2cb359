package language

import (
	"encoding/binary"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/workloads"
)

// parseWithFiles parses a workload in a directory with some files.
func parseWithFiles(t *testing.T, text string, files map[string]string, set ...string) (*workloads.Plan, error) {
	t.Helper()
	return Parse(filepath.Join(writeFiles(t, files), "x.yaml"), []byte(text), settingtest.Flags(set...))
}

// parseTrace parses a workload whose only phase replays a file.
func parseTrace(t *testing.T, file, keys string, set ...string) (*workloads.Plan, error) {
	t.Helper()
	return parseWithFiles(t, "phases: {replay: {arrivals: {trace: {file: a.csv, "+keys+"}}}}",
		map[string]string{"a.csv": file}, set...)
}

func TestSingleArrivals(t *testing.T) {
	t.Parallel()

	const s = time.Second
	for _, c := range []struct {
		name, text string
		speed      float64
		want       []time.Duration
	}{
		{"seconds", "0.5\n1\n1.25\n99\n", 1, []time.Duration{s / 2, s, 5 * s / 4}},
		{"at once", "0\n0\n\n# a comment\n3\n", 1, []time.Duration{0, 0, 3 * s}},
		{"heading", "time\n1\n", 1, []time.Duration{s}},
		{"quoted", "\"1\"\n", 1, []time.Duration{s}},
		{"Unix seconds", "1700000000\n1700000001.5\n", 1, []time.Duration{0, 3 * s / 2}},
		{"Unix milliseconds", "1700000000250\r\n1700000001500\r\n", 1, []time.Duration{0, 5 * s / 4}},
		{"RFC 3339", "2026-01-02T03:04:05.5Z\n2026-01-02T04:04:07+01:00\n2026-01-02 03:04:08Z\n", 1,
			[]time.Duration{0, 3 * s / 2, 5 * s / 2}},
		{"ten times as fast", "0\n10\n50\n99\n100\n", 10, []time.Duration{0, s, 5 * s, 9900 * time.Millisecond}},
		{"slower", "0\n2\n6\n", .5, []time.Duration{0, 4 * s}},
		{"the end does not belong to it", "9.999999999\n10\n", 1, []time.Duration{10*s - 1}},
		{"byte order mark", "\ufeff1\n", 1, []time.Duration{s}},
		{"Unix microseconds", "1700000000250000\n1700000001500000\n", 1, []time.Duration{0, 5 * s / 4}},
		{"Unix nanoseconds", "1700000000000000000\n1700000002000000000\n", 1, []time.Duration{0, 2 * s}},
		{"Unix seconds of 1998", "seconds\n893964617\n893964619\n", 1, []time.Duration{0, 2 * s}},
		{"Unix seconds that look like a date", "unix_s\n2026111120\n2026111121\n", 1, []time.Duration{0, s}},
		{"relative milliseconds", "elapsedMs\n1500\n2000\n", 1, []time.Duration{3 * s / 2, 2 * s}},
		{"compact with milliseconds", "20261111195959500\n20261111200001000\n", 1, []time.Duration{0, 3 * s / 2}},
		{"compact dates", "20261130\n20261201\n", 86400, []time.Duration{0, s}},
	} {
		got, err := readTrace(strings.NewReader(c.text), traceOptions{speed: c.speed}, 10*s)
		if diff := cmp.Diff(c.want, got.times); err != nil || diff != "" {
			t.Errorf("%s: %v (-want +got):\n%s", c.name, err, diff)
		}
	}

	a := workloads.Arrivals{Process: workloads.Trace, Times: []time.Duration{0, 0, s, 3 * s}}
	if n, peak := a.Planned(3*s), a.Peak(); n != 3 || peak != 2 {
		t.Errorf("the trace plans %g arrivals, at most %g/s", n, peak)
	}
}

const prometheusResponse = `{"status":"success","data":{"resultType":"matrix","result":[%s]}}`

const grafanaForExcel = "\ufeff\"Time\"\t\"订单\"\r\n2026-01-02 03:04:00\t500 req/s\r\n2026-01-02 03:05:00\t1.2505K req/s\r\n"

func inUTF16(order binary.AppendByteOrder, text string) string {
	var encoded []byte
	for _, unit := range utf16.Encode([]rune(text)) {
		encoded = order.AppendUint16(encoded, unit)
	}
	return string(encoded)
}

// Each file describes a minute at 500/s and a minute at 1,250.5/s.
func TestCurveFormats(t *testing.T) {
	t.Parallel()

	want := []workloads.RatePoint{
		{At: 0, PerSecond: 500}, {At: time.Minute, PerSecond: 500}, {At: time.Minute, PerSecond: 1250.5},
		{At: 2 * time.Minute, PerSecond: 1250.5},
	}
	for name, c := range map[string]struct{ file, keys string }{
		"counts":             {"0,30000\n60,75030\n", "values: counts"},
		"counts by heading":  {"time,count\n20:00,30000\n20:01,75030\n", ""},
		"rates by heading":   {"time,rate\n120,500\n180,1250.5\n", ""},
		"heading overridden": {"time,rate\n0,30000\n60,75030\n", "values: counts"},
		"tabs":               {"1700000000000\t5e2\n1700000060000\t1250.5\n", "values: rates"},
		"decimal comma":      {"time;TPS\n2026/1/2 3:04;500\n2026/1/2 3:05;1.250,5\n", ""},
		"Grafana": {"\ufeff\"Time\",\"sum(x{a=\"\"b\"\",c=1})\"\r\n2026-01-02 03:04:00,500\r\n" +
			"2026-01-02 03:05:00,\"1,250.5\"\r\n", "values: rates"},
		"Grafana with units": {"sep=,\n\"Time\",\"orders\"\n2026-01-02 03:04:00,500 req/s\n" +
			"2026-01-02 03:05:00,1.2505K req/s\n", ""},
		"compact seconds":             {"20261111205900,500\n20261111210000,1250.5\n", "values: rates"},
		"compact minutes":             {"minute,tps\n202611112059,500\n202611112100,1250.5\n", ""},
		"Unix by minute":              {"minute,count\n1700000040,30000\n1700000100,75030\n", ""},
		"milliseconds":                {"Time (ms),msg/s\n0,500\n60000,1250.5\n", ""},
		"minutes":                     {"minute,orders/s\n0,500\n1,1250.5\n", ""},
		"per minute":                  {"time,msg/min\n0,30000\n60,75030\n", ""},
		"per minute as rates":         {"time,Orders per minute\n0,30000\n60,75030\n", "values: rates"},
		"per minute as counts":        {"time,msg/min\n0,30000\n60,75030\n", "values: counts"},
		"per minute in values":        {"0,30 K ops/m\n60,75.03K ops/m\n", ""},
		"factor":                      {"0,500\n60,1.2505 K\n", "values: rates"},
		"thousands by the other rows": {"0,\"30,000\"\n60,\"75,030.0\"\n", "values: counts"},
		"decimal comma with tabs":     {"0\t30.000\n60\t75030,0\n", "values: counts"},
		"declared separator":          {"sep=;\nTime, UTC;tps\n0;500\n60;1250,5\n", ""},
		"empty heading":               {"\tmsg/min\n0\t30000\n60\t75030\n", ""},
		"carriage returns":            {"time,tps\r0,500\r60,1250.5\r", ""},
		"UTF-16 LE":                   {inUTF16(binary.LittleEndian, grafanaForExcel), ""},
		"UTF-16 BE":                   {inUTF16(binary.BigEndian, grafanaForExcel), ""},
		"one of many columns":         {"Time,in,out\n0,1,500\n60,,1250.5\n", "values: rates, column: out"},
		"Prometheus": {fmt.Sprintf(prometheusResponse,
			`{"metric":{},"values":[[1700000000.5,"500"],[1700000060.5,"1250.5"]]}`), "values: rates"},
	} {
		p, err := parseTrace(t, c.file, c.keys)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}

		phase := p.Phases[0]
		if diff := cmp.Diff(want, phase.Arrivals[0].Rate, cmpopts.EquateApprox(1e-12, 0)); diff != "" ||
			phase.Duration != 2*time.Minute {
			t.Errorf("%s: the phase takes %s (-want +got):\n%s", name, phase.Duration, diff)
		}
	}
}

func TestCurveIsScaled(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		set            string
		length         time.Duration
		messages, peak float64
	}{
		{"seed=1", 2 * time.Minute, 90_000, 1000},
		{"intensity=3", 2 * time.Minute, 270_000, 3000},
		{"phases.replay.arrivals.trace.speed=10", 12 * time.Second, 90_000, 10_000},
		{"phases.replay.arrivals.process=poisson", 2 * time.Minute, 90_000, 1000},
		{"phases.replay.duration=30s", 30 * time.Second, 15_000, 500},
		{"phases.replay.duration=1h", time.Hour, 90_000, 1000},
		{"phases.replay.messages=40000", 70 * time.Second, 40_000, 1000},
	} {
		p, err := parseTrace(t, "time,count\n0,30000\n60,60000\n", "", c.set)
		if err != nil {
			t.Fatal(err)
		}

		phase := p.Phases[0]
		if n, peak := phase.Arrivals[0].Planned(phase.Duration), phase.Arrivals[0].Peak(); phase.Duration != c.length ||
			n != c.messages || peak != c.peak {
			t.Errorf("%s: %g messages in %s, at most %g/s; want %+v", c.set, n, phase.Duration, peak, c)
		}
	}
}

// The plan of a curve grows with its rows, and not with its messages.
func TestCurveOfAWeek(t *testing.T) {
	t.Parallel()

	const rows = 7*24*60*4 + 1
	file := []byte("time,rate\n")
	for i := range rows {
		file = fmt.Appendf(file, "%d,%d\n", 1_700_000_000+15*i, 10_000+i%2)
	}

	p, err := parseTrace(t, string(file), "", "consumers={billing: {}}")
	if err != nil {
		t.Fatal(err)
	}

	a := p.Phases[0].Arrivals[0]
	if n := a.Planned(p.Phases[0].Duration); math.Abs(n/(rows*15*10_000.5)-1) > 1e-6 || len(a.Rate) > 2*rows+1 || a.Times != nil {
		t.Errorf("%g messages in %d points", n, len(a.Rate))
	}
}

func TestTraceErrors(t *testing.T) {
	t.Parallel()

	const rates = "values: rates"
	for _, c := range []struct{ file, keys, want string }{
		{"0\nx\n", "", "line 2: `x` is not a time like those above it"},
		{"2026-01-02T03:04:05Z\n5\n", "", "line 2: `5` is not a time like those above it"},
		{"1\nNaN\n", "", "line 2: `NaN` is not a time like those above it"},
		{"0\n1,5\n", "", "line 2: it has more columns than the first line"},
		{"0\n1\n", rates, "has only times"},
		{"0,30000\n60,30000\n", "", "write `values: counts` or `values: rates`"},
		{"Time,orders\n0,30000\n60,30000\n", "", "write `values: counts` or `values: rates`"},
		{"0,1\n1,-1\n", rates, "line 2: `-1` is neither a number of messages nor a rate"},
		{"0,1\n1,5 req/week\n", rates, "line 2: `5 req/week` is neither"},
		{"0,20 MB/s\n1,1\n", rates, "line 1: `20 MB/s` is neither"},
		{"0,20 M/s\n1,1\n", rates, "line 1: `20 M/s` is neither"},
		{"0,20%\n1,1\n", rates, "line 1: `20%` is neither"},
		{"0,20 ms\n1,1\n", rates, "line 1: `20 ms` is neither"},
		{"0,1 234\n1,1\n", rates, "line 1: `1 234` is neither"},
		{"0,1 req/s\n1,5\n", "", "write `values: counts` or `values: rates`"},
		{"time,MB/s\n0,20\n60,20\n", "", "the heading `MB/s` says that the values are not numbers of messages"},
		{"time,MB/s\n0,20\n60,20\n", rates, "the heading `MB/s` says that the values are not numbers of messages"},
		{"time,Mo/s\n0,20\n60,20\n", "", "write `values: counts` or `values: rates`"},
		{"time,msg/min\n0,20\n15,20\n", "values: counts", "messages per 1m0s, and its rows are 15s apart"},
		{"time,msg/min\n0,20 req/s\n15,20 req/s\n", "", "line 2: `20 req/s` has another unit than its heading"},
		{"0,\"1,234\"\n1,5\n", rates, "line 1: `1,234` may have a decimal mark or a thousands separator"},
		{"0\t1.234\n1\t5\n", rates, "line 1: `1.234` may have a decimal mark or a thousands separator"},
		{"0;1,5\n1;2.5\n", rates, "line 2: `2.5` has another decimal mark"},
		{"time,rate\n0,1,234\n1,5\n", "", "line 2: it has more columns than the first line"},
		{"11/12/2026 20:00,1\n11/12/2026 20:01,1\n", rates, "line 1: the date does not begin with the year"},
		{"Zeit;tps\n11.12.2026 20:00;1\n", "", "line 2: the date does not begin with the year"},
		{"2026111120,1\n2026111121,1\n", rates, "line 1: the unit of the times is not clear"},
		{"201111200000,1\n201111200100,1\n", rates, "line 1: the unit of the times is not clear"},
		{"200000,1\n200100,1\n", rates, "line 1: the unit of the times is not clear"},
		{"0959,1\n1000,1\n", rates, "line 1: the unit of the times is not clear"},
		{"46337.8333,1\n46337.8340,1\n", rates, "line 1: the unit of the times is not clear"},
		{"0,1\n15000,1\n", rates, "line 2: the unit of the times is not clear"},
		{"1.79443E+12\n1.79443E+12\n", "", "line 1: the time has been rounded"},
		{"ms\n1700000000\n", "", "line 2: the time has the size of a Unix time in another unit"},
		{"1700000000\n1700000001000\n", "", "line 2: `1700000001000` is not a time like those above it"},
		{"20261111200000\n20261111200060\n", "", "line 2: `20261111200060` is not a time like those above it"},
		{"2026-01-02T03:04:05+08:00\n2026-01-02 03:04:06\n", "", "line 2: `2026-01-02 03:04:06` is not a time like"},
		{"mm:ss,tps\n00:00,1\n00:30,1\n", "", "line 2: the unit of the times is not clear"},
		{"time,\xcc\xf5/\xb7\xd6\xd6\xd3\n0,1\n60,1\n", rates, "save it as UTF-8"}, // 条/分钟 in GBK
		{"1st\n2\n", "", "line 1: the first column is not a time"},
		{inUTF16(binary.LittleEndian, "0\n1\n"), "", "save it as UTF-8"},
		{fmt.Sprintf(prometheusResponse, `{"metric":{"__name__":"sent_total"},"values":[[1,"10"],[2,"20"]]}`), "values: counts",
			"`sent_total` is a counter"},
		{"0,1\n1,1e999\n", rates, "line 2: `1e999` is neither"},
		{"0,1\n1,\n2,1\n", rates, "line 2: the value is missing"},
		{"0,1\n1\n", rates, "line 2: the value is missing"},
		{"time,rate\n0,1\n15,1\n30,1\n\n90,1\n105,1\n", "",
			"line 6: there is a gap of 1m0s before it, and the other rows are 15s apart"},
		{"0,1\n15,1\n10,1\n", rates, "line 3: `10` is before the time above it"},
		{"0,1\n15,1\n15,1\n", rates, "line 3: its time is the same"},
		{"0;1.200\n15;1.300\n", rates, "line 1: `1.200` may have a decimal mark or a thousands separator"},
		{"23:59,1\n00:00,1\n", rates, "passes midnight needs dates"},
		{`{"status":"error","errorType":"bad_data","error":"parse error"}`, rates, "the query has failed: `parse error`"},
		{"0,1\n", rates, "line 1: a curve needs a second row"},
		{"0,2e7\n1,1\n", rates, "the trace reaches 20,000,000/s"},
		{"seconds,rate\n0,1\n1e7,1\n", rates, "is possible"},
		{"Time,in,out\n0,1,2\n", rates, "name one as `column`; possible: `in`, `out`"},
		{"Time,in,out\n0,1,2\n", "column: sum", "there is no column `sum`"},
		{`{"status":"error"}`, rates, "it is not the response to a range query"},
		{fmt.Sprintf(prometheusResponse, `{},{}`), rates, "the query returned 2 series"},
		{fmt.Sprintf(prometheusResponse, `{"values":[[1,"1"],[2,"NaN"]]}`), rates, "sample 2: the value is missing"},
		{"", "", "has no arrivals"},
		{strings.Repeat("x", 70_000), "", "token too long"},
	} {
		if _, err := parseTrace(t, c.file, c.keys); err == nil || !strings.Contains(err.Error(), c.want) ||
			!strings.Contains(err.Error(), "1 error") {
			t.Errorf("%.40q: got %v, want only %s", c.file, err, c.want)
		}
	}
}

func TestHeadingsOfValues(t *testing.T) {
	t.Parallel()

	perSecond := valueUnit{values: valuesAreRates, period: 1}
	perMinute := valueUnit{values: valuesAreRates, period: 60}
	for heading, want := range map[string]valueUnit{
		"/s": perSecond, "In (msg/s)": perSecond, "Producer TPS": perSecond, "MessagesInPerSec": perSecond,
		"rpm": perMinute, "条/分钟": perMinute, "orders per shop per minute": {period: 60},
		"msgs/5min": {values: valuesAreRates, period: 300},
		"broker-b":  {}, "rabbit": {}, "%RETRY%billing": {}, "ms-orders": {}, "tenant%orders": {}, "orders-us": {},
		`sum(rate(rocketmq_messages_in_total{topic="bytes"}[1s]))`: {},
	} {
		if got, err := valueUnitOf(heading); err != nil || got != want {
			t.Errorf("%s: got %+v and %v, want %+v", heading, got, err, want)
		}
	}

	for _, heading := range []string{
		"MB/s", "KiB/s", "kB/s", "B/s", "Mbps", "Mbit/s", "GB/h", "bytes", "BytesInPerSec", "In (MiB)", "size [B]", "字节/秒",
		"rate(node_network_receive_bytes_total[1m])", "%", "CPU %", "ms", "p99 (ms)", "wait (s)", "latency_seconds",
		"sum(rate(rocketmq_throughput_in_total[1m]))", "rocketmq_producer_message_size",
		"k msg/s", "kTPS", "K/s", "M/s", "orders (thousands)", "万条/秒",
	} {
		if got, err := valueUnitOf(heading); err == nil {
			t.Errorf("%s is read as %+v", heading, got)
		}
	}
}

func TestRateInBytes(t *testing.T) {
	t.Parallel()
	p := parse(t,
		"producers: {a: {size: 2KB}, b: {size: 1KiB}}\nphases: {load: {duration: 1s, arrivals: {a: 20MB/s, b: {steps: [1MiB/s]}}}}")
	if a, b := p.Phases[0].Arrivals[0].Peak(), p.Phases[0].Arrivals[1].Peak(); a != 10_000 || b != 1024 {
		t.Errorf("the rates are %g/s and %g/s", a, b)
	}
}
