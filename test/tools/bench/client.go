package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/report/compare"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

// The load of both the bare loop and the driver.
const (
	clientThreads = 32   // sends in flight at the highest rate
	clientRate    = 1000 // messages per second, for the latencies
	clientLeadIn  = time.Second
	clientLength  = 4 * time.Second
)

// clientStage compares the driver client-java with a bare loop on the same client, against the same refbroker. Each round is
// a pair of both, and the ratios are those within a pair.
var clientStage = stage{
	name:     "client-java",
	long:     true,
	goOnly:   true,
	discards: true,
	prepare:  startBareLoop,
	rows:     clientRows(),
}

// clientRound is what the bare loop or the driver has measured in one round.
type clientRound struct {
	Send        float64 `json:"send"`        // acknowledgements per second, without a consumer
	Consume     float64 `json:"consume"`     // deliveries per second, while the producer sends as fast as it can
	P50         float64 `json:"p50"`         // µs from the intended time, at clientRate
	ServiceTime float64 `json:"serviceTime"` // the median in µs from the call, at clientRate
}

// clientMetric is a number of a clientRound. It has three rows: the loop's value, the driver's, and their comparison.
type clientMetric struct {
	name, title string
	unit        unit // the comparison of times is their difference, and that of rates is their ratio
	goal        goal // of the comparison
	read        func(clientRound) float64
}

var clientMetrics = []clientMetric{
	{
		name: "java-client-send", title: fmt.Sprintf("send, %d in flight", clientThreads),
		unit: perSecond, goal: goal{atLeast: 80},
		read: func(r clientRound) float64 { return r.Send },
	},
	{
		name: "java-client-consume", title: fmt.Sprintf("send and consume, %d in flight", clientThreads),
		unit: perSecond, goal: goal{atLeast: 80},
		read: func(r clientRound) float64 { return r.Consume },
	},
	{
		name: "java-client-p50", title: "send at " + formatNumber(clientRate, 0) + "/s, p50 from the intended time",
		unit: micros, goal: goal{atMost: 200},
		read: func(r clientRound) float64 { return r.P50 },
	},
	{
		name: "java-client-service", title: "send at " + formatNumber(clientRate, 0) + "/s, p50 of the service time",
		unit: micros,
		read: func(r clientRound) float64 { return r.ServiceTime },
	},
}

// The ends of the names of a metric's rows, other than that of the comparison.
const (
	loopSuffix   = "-loop"
	driverSuffix = "-driver"
)

var (
	percentOfLoop = unit{name: "% of the loop"}
	microsMore    = unit{name: "µs more", lower: true}
)

func (m clientMetric) comparisonUnit() unit {
	if m.unit == micros {
		return microsMore
	}
	return percentOfLoop
}

func (m clientMetric) compare(loop, driver clientRound) float64 {
	if m.unit == micros {
		return m.read(driver) - m.read(loop)
	}
	return 100 * m.read(driver) / m.read(loop)
}

// clientRows returns the rows of all metrics. The first row measures, and the others are from it.
func clientRows() (rows []row) {
	first := clientMetrics[0].name
	for _, m := range clientMetrics {
		rows = append(rows,
			row{name: m.name, title: "`client-java`: " + m.title, unit: m.comparisonUnit(), goal: m.goal, from: first},
			row{name: m.name + loopSuffix, title: "… the bare loop", unit: m.unit, from: first},
			row{name: m.name + driverSuffix, title: "… the driver", unit: m.unit, from: first})
	}

	rows[0].from = ""
	rows[0].measure = measureClientPair
	return rows
}

// measureClientPair measures the loop and the driver. They take turns at being first, so that a drift affects both alike.
func measureClientPair(ctx context.Context, t *target, round int) (sample, error) {
	var loop, driver clientRound
	steps := []func() error{
		func() (err error) {
			loop, err = t.bareLoop.measure()
			return err
		},
		func() (err error) {
			driver, err = t.measureJavaDriver(ctx)
			return err
		},
	}
	if round%2 == 1 {
		slices.Reverse(steps)
	}

	for _, step := range steps {
		// Writing the messages of the previous step to the disk would slow this one down.
		if err := errors.Join(t.pause(ctx), t.resume(ctx)); err != nil {
			return sample{}, err
		}
		if err := step(); err != nil {
			return sample{}, err
		}
	}

	return clientSample(loop, driver), nil
}

// clientSample returns the sample of the first row, with those of the other rows derived from it.
func clientSample(loop, driver clientRound) sample {
	all := map[string]sample{}
	for _, m := range clientMetrics {
		all[m.name] = sample{Value: m.compare(loop, driver)}
		all[m.name+loopSuffix] = sample{Value: m.read(loop)}
		all[m.name+driverSuffix] = sample{Value: m.read(driver)}
	}

	first := all[clientMetrics[0].name]
	delete(all, clientMetrics[0].name)
	first.derived = all
	return first
}

// measureJavaDriver makes one run, which starts a JVM and warms it up as every run does.
func (t *target) measureJavaDriver(ctx context.Context) (clientRound, error) {
	o := t.runOptions(filepath.Join(t.bench.root, workloadDir, "bare-loop.yaml"), "client-java")
	o.Set = append(o.Set,
		runner.Setting{Path: "vars.threads", Value: fmt.Sprint(clientThreads)},
		runner.Setting{Path: "vars.rate", Value: fmt.Sprint(clientRate, "/s")},
		runner.Setting{Path: "vars.lead", Value: clientLeadIn.String()},
		runner.Setting{Path: "vars.length", Value: clientLength.String()})

	record, err := t.runUntilValid(ctx, o)
	if err != nil {
		return clientRound{}, err
	}
	if record.Run.Result() != results.ResultPass {
		return clientRound{}, fmt.Errorf("the driver's run is %s: %s", record.Run.Result(), record.Run.Verdict.Cause().Problem())
	}

	read := func(name string) float64 {
		s := metricSample(record, name, 1)
		if s.Invalid {
			err = errors.Join(err, errors.New(s.Note))
		}
		return s.Value
	}

	r := clientRound{
		Send:        read("sending.send.rate"),
		Consume:     read("consuming.receive.rate"),
		P50:         read("paced.send.p50"),
		ServiceTime: read("paced.send.serviceTime.p50"),
	}
	return r, err
}

// isClientLine reports whether a line belongs to clientStage.
func isClientLine(l line) bool {
	return slices.ContainsFunc(clientStage.rows, func(r row) bool { return r.name == l.row.name })
}

// clientTable has a row for each metric that was measured, with the medians and the range of the pairs.
func clientTable(lines []line) compare.Table {
	byName := map[string]result{}
	for _, l := range lines {
		byName[l.row.name] = result{l, valueMetric}
	}

	t := compare.Table{{"", "bare loop", "`client-java`", "within a pair", "range", "pairs", "target"}}
	for _, m := range clientMetrics {
		comparison := byName[m.name]
		pairs := comparison.values(goName)
		if len(pairs) == 0 {
			continue
		}

		t = append(t, []string{
			m.title, byName[m.name+loopSuffix].text(goName), byName[m.name+driverSuffix].text(goName), comparison.text(goName),
			formatNumber(slices.Min(pairs), 0) + " to " + formatNumber(slices.Max(pairs), 0),
			fmt.Sprint(len(pairs)), comparison.verdict(),
		})
	}

	return withoutEmptyColumns(t)
}
