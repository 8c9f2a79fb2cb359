package oracle

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads/driver"
)

const defaultSeeds = 200

var (
	firstSeed = flag.Uint64("from", 1, "the first seed")
	seedCount = flag.Uint64("seeds", defaultSeeds, "the number of seeds; a single one is printed in full")
)

func TestSeeds(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(1000)) // little memory stays live

	var (
		next    atomic.Uint64
		workers sync.WaitGroup
		mu      sync.Mutex
		rules   = map[string]bool{}
	)

	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < *seedCount; i = next.Add(1) - 1 {
				t.Run(fmt.Sprint(*firstSeed+i), func(t *testing.T) {
					applied := checkSeed(t, *firstSeed+i)
					mu.Lock()
					defer mu.Unlock()
					maps.Copy(rules, applied)
				})
			}
		})
	}

	workers.Wait()
	if *firstSeed == 1 && *seedCount >= defaultSeeds && !t.Failed() {
		checkFieldCoverage(t, rules)
	}
}

// regressionSeeds are seeds beyond the default ones that once had a difference from the reference, so they get no hazard. A
// change to how scenarios are drawn makes them ordinary seeds.
var regressionSeeds = []uint64{
	11961, 12309, 13982, 14071, 14078, 14233, 14845, 15250, 15443, 17509, 17897, 17927, 18651, 1798588639412, 1798588668271,
	1798588700827, 1798588701460, 1798588701991, 1798700000058, 1798700000388, 1798700000556, 1798700000858,
}

func TestRegressionSeeds(t *testing.T) {
	t.Parallel()
	for _, seed := range slices.Concat(regressionSeeds, hazardRegressionSeeds, applicationRegressionSeeds) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { checkSeed(t, seed) })
	}
}

// hazardRegressionSeeds have failed since scenarios have had hazards. They get no application.
var hazardRegressionSeeds = []uint64{
	1798720005330, 1798720005341, 1798720005773, 1798730000331, 1798730001388, 1798730004222, 1798740003460, 1798740003606,
	1798740003995, 1798740004988, 1798740005172, 1798740007927, 1798740008758, 1798740009330, 1798740011001, 1798740012551,
	1798750001299, 1798750003286, 1798750004665, 1798760002002, 1798760002279, 1798760002351, 1798780000913,
	1798780003034, 1798780003082, 1798780003901, 1798780011750, 1798790002740,
	1798790021387, 1798790021426,
}

// applicationRegressionSeeds have failed since scenarios have had applications.
var applicationRegressionSeeds = []uint64{
	2046, 2367, 2796, 2921, 4754, 1798745724364, 1798745744003, 1798745744035, 1798745744483, 1798745744636, 1798745745426,
	1798745745506, 1798745746089, 1798745746880, 1798753114708, 1798753119770, 1798753120028, 1798753120629, 1798753121476,
	1798753121499, 1798753121673, 1798753116480, 1798753116900, 1798753657843, 1798800000784, 1798800003693, 1798800008988,
	1798800008614, 1798753114558, 1798753654657, 1798753653748, 1798753115008, 1798753123349, 1798753117230,
	1798800004366, 1798800004405, 1798810000858, 1798810003696,
}

func scenarioOf(seed uint64) *scenario {
	s := drawScenario(seed)
	if slices.Contains(regressionSeeds, seed) {
		return s
	}

	if !slices.Contains(hazardRegressionSeeds, seed) {
		s.drawApplication()
	}
	s.drawHazard()
	if s.hazard.name == "" && !slices.Contains(hazardRegressionSeeds, seed) {
		s.addRareCase()
	}
	return s
}

// runAndDecode returns the model's log and run.json. It prints run.json and the scenario if there is only one seed.
func runAndDecode(t *testing.T, s *scenario) (log *history, run map[string]any) {
	log, encoded := runScenario(t, s)
	if *seedCount == 1 {
		t.Logf("%s\n%s", encoded, s)
	}

	if err := json.Unmarshal(encoded, &run); err != nil {
		t.Fatal(err)
	}
	return log, run
}

// checkSeed returns the fields that the reference has checked.
func checkSeed(t *testing.T, seed uint64) (rules map[string]bool) {
	s := scenarioOf(seed)
	log, run := runAndDecode(t, s)

	var problems []string
	if s.hazard.name == "" {
		c := compareWithReference(s, log, run)
		problems, rules = c.differences, c.rules
	}
	if *seedCount > 1 {
		problems = problems[:min(len(problems), 5)]
	}
	problems = append(problems, checkProperties(s, log, run)...)

	worse := scenarioOf(seed)
	worse.thresholds = slices.Clone(s.thresholds) // runScenario has removed those that the language refuses
	if worsening := worse.drawWorsening(); worsening != "" {
		_, worseRun := runAndDecode(t, worse)

		// If the language refuses the new percentile, runScenario removes the original thresholds on that percentile too.
		if len(worse.thresholds) >= len(s.thresholds) {
			problems = append(problems, checkMonotonic(worsening, run, worseRun)...)
		}
	}

	if len(problems) > 0 {
		t.Errorf("seed %d: %s\nreplay it with: make oracle SEED=%[1]d", seed, strings.Join(problems, "\n"))
	}
	return rules
}

func TestProbesMeetTheBrokersAndLeaveNoTrace(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		m := newModel(&scenario{
			topics: []topic{{name: "orders", count: 1, queues: 1}},
			target: behaviour{brokers: []string{"broker-a", "broker-b"}, latency: ms},
		})
		m.onFirstUse = func() {}
		m.fail("reject", "broker-b", never)

		outcomes := map[string]driver.Outcome{}
		p, err := client{model: m}.NewProducer(t.Context(), driver.ProducerConfig{
			Instance: "probe-shop", Topic: "orders", Timeout: sec,
			Done: func(_ *driver.Message, r driver.Result) { outcomes[r.Broker] = r.Outcome },
		})
		if err != nil {
			t.Fatal(err)
		}

		topic := slices.Collect(maps.Keys(m.queues))[0]
		for i := range 2 {
			p.Send(&driver.Message{Topic: topic, Sequence: int64(i), Queue: int32(100 + i)})
		}
		if err := p.Close(t.Context()); err != nil {
			t.Fatal(err)
		}

		if want := map[string]driver.Outcome{"broker-a": driver.Acked, "broker-b": driver.Rejected}; !maps.Equal(outcomes, want) {
			t.Errorf("the outcomes are %v, want %v", outcomes, want)
		}
		if len(m.log.messages) > 0 || len(m.queues[topic][0].entries) > 0 || m.log.stopped != never {
			t.Errorf("the probes have left a trace: %+v", m.log)
		}
	})
}

func TestSeedsReplay(t *testing.T) {
	t.Parallel()

	trace := func(seed uint64) (lines []string) {
		log, _ := runScenario(t, scenarioOf(seed))
		for _, m := range log.messages {
			lines = append(lines, fmt.Sprint(m.producer, m.first().sequence, m.called, m.done, m.outcome))
		}
		for _, d := range log.deliveries {
			lines = append(lines, fmt.Sprint(d.subscriber, d.place, d.handed))
		}
		return slices.Sorted(slices.Values(lines))
	}

	for seed := range *seedCount / 20 {
		if diff := cmp.Diff(trace(seed), trace(seed)); diff != "" {
			t.Errorf("two runs of seed %d have different logs:\n%.1000s", seed, diff)
		}
	}
}
