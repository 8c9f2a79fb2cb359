//go:build application

package application

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"rmqbench/report/compare"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

const javaDriver = "client-java"

var (
	driverFlag  = flag.String("driver", javaDriver, "the driver of the runs")
	roundsFlag  = flag.Int("rounds", 10, "how often the master of each set-up is killed, and how often it is frozen")
	keepFlag    = flag.String("keep", "", "the directory that keeps the run and the application's log of each set-up")
	measureFlag = flag.Bool("measure", true, "false compares what -keep has from an earlier test")
)

const (
	// tolerance is the stall limit. The tables mark the outages that lie further outside the reported range, which is no
	// failure: the application has other clients than the run.
	tolerance    = time.Second
	routeRefresh = 30 * time.Second

	// lead is how long before a fault its window begins, so that the window has the sends that were in flight.
	lead = time.Second
)

// TestMain runs one set-up for each core. The threads of a set-up's JVMs keep most of a core busy, even at a low rate.
func TestMain(m *testing.M) { harness.Main(m, runtime.NumCPU()) }

func TestOutages(t *testing.T) {
	keep, err := filepath.Abs(cmp.Or(*keepFlag, t.TempDir()))
	harness.Must(t, err)

	bySetup := make([][]comparison, len(setups))
	t.Cleanup(func() { printTables(bySetup) })

	for i, s := range setups {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()

			dir := filepath.Join(keep, s.name)
			if *measureFlag {
				s.measure(t, dir)
			}

			bySetup[i] = compareFaults(t, dir)
			summarize(bySetup[i]).check(t)
		})
	}
}

// comparison is what the application and the run say about one fault.
type comparison struct {
	action       string
	sinceRefresh time.Duration // from the last route refresh of the application's producer to the fault

	producer, consumer outageComparison
	failedInShop       int64
	failedInRun        int64
}

func (c comparison) isWithinRange() bool {
	return c.producer.isWithinRange() && c.consumer.isWithinRange()
}

func (c comparison) failedOnlyInRun() bool { return c.failedInShop == 0 && c.failedInRun > 0 }

// outageComparison is the outage of the application's producer or consumer, beside the range of the run's.
type outageComparison struct {
	// outage is the time in which sends failed, or for which an acknowledged message waited.
	outage time.Duration
	// atBroker is the time in which the application did not use the broker of the fault. It is only printed, because the
	// application is not out while another master takes the load.
	atBroker time.Duration

	reported results.OutageRange // zero if the run reports none
}

func (o outageComparison) isWithinRange() bool {
	return o.outage >= millis(o.reported.MinMillis)-tolerance && o.outage <= millis(o.reported.MaxMillis)+tolerance
}

// compareFaults reads the directory of a set-up, and returns a comparison for each fault.
func compareFaults(t *testing.T, dir string) (all []comparison) {
	record, err := results.Open(filepath.Join(dir, runDir))
	harness.Must(t, err)

	run := &record.Run
	if run.Verdict.Status == results.Incomplete || len(run.Faults) != 2**roundsFlag {
		output, _ := os.ReadFile(filepath.Join(dir, runOutput))
		t.Fatalf("the run is %s, and has %d of %d faults:\n%s", run.Result(), len(run.Faults), 2**roundsFlag, output)
	}

	text, err := os.ReadFile(filepath.Join(dir, shopLog))
	harness.Must(t, err)
	log, err := parseLog(string(text))
	harness.Must(t, err)

	windows := faultWindows(run)
	before := window{windows[0].from.Add(-5 * time.Second), windows[0].from}
	if log.count(received, run.Faults[0].Broker, before) == 0 {
		t.Fatal("the application was not served before the first fault")
	}

	for i, w := range windows {
		fault := &run.Faults[i]
		all = append(all, comparison{
			action:       fault.Action,
			sinceRefresh: timeOf(run, fault.AtMillis).Sub(log.times(started, anyBroker)[0]) % routeRefresh,
			producer: outageComparison{
				atBroker: log.outage(sent, fault.Broker, w),
				outage:   log.failingTime(w),
				reported: fault.Ranges[results.Producers],
			},
			consumer: outageComparison{
				atBroker: log.outage(received, fault.Broker, w),
				outage:   log.longestWait(w),
				reported: fault.Ranges[results.Consumers],
			},
			failedInShop: log.count(failed, anyBroker, w),
			failedInRun:  countFailedSends(record, w),
		})
	}

	return all
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

func timeOf(run *results.Run, atMillis int64) time.Time { return run.Started.Add(millis(atMillis)) }

// faultWindows divides the load among the faults. Each window ends where the next begins, and the last one with the load.
func faultWindows(run *results.Run) []window {
	windows := make([]window, len(run.Faults))
	end := timeOf(run, run.Phases[1].EndMillis)
	for i := len(windows) - 1; i >= 0; i-- {
		windows[i] = window{timeOf(run, run.Faults[i].AtMillis).Add(-lead), end}
		end = windows[i].from
	}

	return windows
}

// countFailedSends returns the run's send errors of all kinds, in the intervals that end within the window.
func countFailedSends(record *results.Record, w window) (n int64) {
	for _, point := range record.Points {
		if w.contains(timeOf(&record.Run, point.EndMillis)) {
			n += point.Ops[results.OpSend].Errors
		}
	}
	return n
}

// summary counts faults.
type summary struct {
	faults          int
	producerWithin  int
	consumerWithin  int
	bothWithin      int
	noneFailed      int // the application had no failed send
	failedOnlyInRun int
}

func summarize(all []comparison) summary {
	count := func(holds func(comparison) bool) (n int) {
		for _, c := range all {
			if holds(c) {
				n++
			}
		}
		return n
	}

	return summary{
		faults:          len(all),
		producerWithin:  count(func(c comparison) bool { return c.producer.isWithinRange() }),
		consumerWithin:  count(func(c comparison) bool { return c.consumer.isWithinRange() }),
		bothWithin:      count(comparison.isWithinRange),
		noneFailed:      count(func(c comparison) bool { return c.failedInShop == 0 }),
		failedOnlyInRun: count(comparison.failedOnlyInRun),
	}
}

func (s summary) check(t *testing.T) {
	if s.failedOnlyInRun > 0 {
		t.Errorf("the run has failed sends in %d faults in which the application has none", s.failedOnlyInRun)
	}
}

// printTables prints the faults of each set-up that has results, and then a summary, as Markdown.
func printTables(bySetup [][]comparison) {
	var all []comparison
	summaries := compare.Table{{
		"set-up", "faults", "producer within the range", "consumer within the range", "both",
		"no failed send in the application", "… but in the run",
	}}

	for i, comparisons := range bySetup {
		if len(comparisons) > 0 {
			fmt.Printf("\n%s (times in seconds)\n\n%s\n", setups[i].name, faultTable(comparisons, setups[i].masters).Markdown())
			summaries = append(summaries, summarize(comparisons).cells(setups[i].name))
			all = append(all, comparisons...)
		}
	}

	summaries = append(summaries, summarize(all).cells("all"))
	fmt.Printf("\n%s\n", summaries.Markdown())
}

func (s summary) cells(title string) []string {
	cells := []string{title}
	counts := []int{s.faults, s.producerWithin, s.consumerWithin, s.bothWithin, s.noneFailed, s.failedOnlyInRun}
	for _, n := range counts {
		cells = append(cells, fmt.Sprint(n))
	}
	return cells
}

func faultTable(all []comparison, masters int) compare.Table {
	table := compare.Table{{
		"fault", "after the refresh", "producer", "the run's producers", "consumer", "the run's consumers",
		"failed sends", "in the run",
	}}
	if masters > 1 {
		table[0] = append(table[0], "producer / consumer without broker-a")
	}

	for i, c := range all {
		row := []string{
			fmt.Sprint(c.action, " ", i/2+1), seconds(c.sinceRefresh),
			markMiss(seconds(c.producer.outage), !c.producer.isWithinRange()), c.producer.formatRange(),
			markMiss(seconds(c.consumer.outage), !c.consumer.isWithinRange()), c.consumer.formatRange(),
			fmt.Sprint(c.failedInShop), markMiss(fmt.Sprint(c.failedInRun), c.failedOnlyInRun()),
		}
		if masters > 1 {
			row = append(row, seconds(c.producer.atBroker)+" / "+seconds(c.consumer.atBroker))
		}
		table = append(table, row)
	}

	return table
}

func (o outageComparison) formatRange() string {
	r := o.reported
	text := fmt.Sprintf("%s (%s – %s)",
		seconds(millis(r.MedianMillis)), seconds(millis(r.MinMillis)), seconds(millis(r.MaxMillis)))
	if r.Open > 0 {
		text += fmt.Sprintf(", %d not served again", r.Open)
	}
	return text
}

func markMiss(cell string, missed bool) string {
	if missed {
		return cell + " (outside)"
	}
	return cell
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f", d.Seconds()) }
