package meta

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/filter"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// testFilters are filters of a directory, with a clock that tests set.
type testFilters struct {
	*Filters
	cfg   *config.Config
	clock time.Time
}

func newTestFilters(t *testing.T, dir string, change ...func(*config.Config)) *testFilters {
	t.Helper()

	cfg := brokertest.Config(dir)
	for _, f := range change {
		f(&cfg)
	}

	if err := os.MkdirAll(cfg.ConfigDir(), 0o755); err != nil {
		t.Fatal(err)
	}

	f := &testFilters{cfg: &cfg, clock: time.UnixMilli(1_700_000_000_000)}
	var err error
	if f.Filters, err = newConsumerFilters(vfs.OS, func() *config.Config { return f.cfg }, brokertest.Log(t)); err != nil {
		t.Fatal(err)
	}

	f.now = func() time.Time { return f.clock }
	return f
}

func (f *testFilters) after(d time.Duration) { f.clock = f.clock.Add(d) }

// state describes a filter in a few words.
func (f *testFilters) state(topic, group string) string {
	d := f.Get(topic, group)
	if d == nil {
		return "none"
	}

	s := fmt.Sprintf("%s v%d born %d", d.Expression, d.ClientVersion, d.BornTime-1_700_000_000_000)
	if d.Dead {
		s += fmt.Sprintf(" dead %d", d.DeadTime-1_700_000_000_000)
	}
	if d.Compiled == nil {
		s += " not compiled"
	}

	return s
}

// TestRegisterFilters follows the filter of a group through its heartbeats.
func TestRegisterFilters(t *testing.T) {
	t.Parallel()

	f := newTestFilters(t, storetest.TempDir(t))
	tags := protocol.SubscriptionData{Topic: "T", SubString: "A", SubVersion: 99}
	for _, step := range []struct {
		what string
		do   func()
		want string
	}{
		{"tags", func() { f.Register("G", []protocol.SubscriptionData{tags}) }, "none"},
		{"nothing", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "", 1)}) }, "none"},
		{"nonsense", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a >", 1)}) }, "none"},
		{"first", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1", 5)}) }, "a > 1 v5 born 0"},
		{"again", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1", 5)}) }, "a > 1 v5 born 0"},
		{"older", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 4)}) }, "a > 1 v5 born 0"},
		{"other, same version", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 5)}) }, "a > 1 v5 born 0"},
		{"newer, same", func() {
			f.after(7 * time.Millisecond)
			f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1", 6)})
		}, "a > 1 v6 born 0"},
		{"newer, other", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 7)}) }, "a > 2 v7 born 7"},
		{"another topic", func() {
			f.after(time.Millisecond)
			f.Register("G", []protocol.SubscriptionData{sqlSub("U", "x", 7)})
		}, "a > 2 v7 born 7 dead 8"},
		{"still another", func() {
			f.after(time.Millisecond)
			f.Register("G", []protocol.SubscriptionData{sqlSub("U", "x", 7)})
		}, "a > 2 v7 born 7 dead 8"},
		{"older than the dead", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 6)}) },
			"a > 2 v7 born 7 dead 8"},
		{"alive again", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 7)}) }, "a > 2 v7 born 7"},
		{"gone", func() { f.Unregister("G") }, "a > 2 v7 born 7 dead 9"},
		{"back", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 2", 8)}) }, "a > 2 v8 born 7"},
		{"tags for the topic", func() { f.Register("G", []protocol.SubscriptionData{tags}) }, "a > 2 v8 born 7"},
		{"newer, nonsense", func() { f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a >", 9)}) }, "none"},
	} {
		step.do()
		if got := f.state("T", "G"); got != step.want {
			t.Errorf("%s: %s, want %s", step.what, got, step.want)
		}
	}

	if got := f.state("U", "G"); got != "x v7 born 8 dead 9" {
		t.Errorf("topic U: %s", got)
	}
}

// TestFilterFile writes the file as Java does, and reads it.
func TestFilterFile(t *testing.T) {
	t.Parallel()
	dir := storetest.TempDir(t)
	f := newTestFilters(t, dir)
	f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1 AND b = '<ä>'", 5)})
	f.after(time.Minute)
	f.Register("H", []protocol.SubscriptionData{sqlSub("T", "b IS NULL", 6), sqlSub("U", "c", 7)})
	f.Unregister("H")
	if err := f.Save(); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(f.cfg.ConfigDir(), "consumerFilter.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\t\t\t\t\"G\":{\"bloomFilterData\":{\"bitNum\":112,\"bitPos\":[24,26,83]},\"bornTime\":1700000000000,\"clientVersion\":5" +
			",\"consumerGroup\":\"G\"," +
			"\"dead\":false,\"deadTime\":0,\"expression\":\"a > 1 AND b = '<ä>'\",\"expressionType\":\"SQL92\",\"topic\":\"T\"}",
	} {
		flat := strings.NewReplacer("\n", "", "\t", "", ": ", ":").Replace(string(text))
		if !strings.Contains(flat, strings.TrimLeft(want, "\t")) {
			t.Errorf("%s\nis not in\n%s", want, text)
		}
	}

	again := newTestFilters(t, dir)
	again.clock = f.clock.Add(time.Second)
	if err := again.load(); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, k := range []string{"T G", "T H", "U H"} {
		topic, group, _ := strings.Cut(k, " ")
		got[k] = again.state(topic, group)
	}
	if diff := cmp.Diff(map[string]string{
		"T G": "a > 1 AND b = '<ä>' v5 born 0 dead 31000", // thirty seconds before the load
		"T H": "b IS NULL v6 born 60000 dead 60000",
		"U H": "c v7 born 60000 dead 60000",
	}, got); diff != "" {
		t.Error(diff)
	}
	if again.Get("T", "G").Compiled.Match("a\x012\x02b\x01<ä>") != true {
		t.Error("the filter does not match any more")
	}
}

// TestFilterFileByJava reads what a Java broker wrote, and what is odd in such a file.
func TestFilterFileByJava(t *testing.T) {
	t.Parallel()

	entry := func(group, expression, bloom string) string {
		return `"` + group + `":{"bloomFilterData":` + bloom + `,"bornTime":1699999999999,"clientVersion":5,"consumerGroup":"` + group +
			`","dead":false,"deadTime":0,"expression":"` + expression + `","expressionType":"SQL92","topic":"T"}`
	}

	const good = `{"bitNum":112,"bitPos":[24,26,83]}`
	for name, tc := range map[string]struct {
		text string
		want string
	}{
		"good": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a > 1", good) + `},"topic":"T"}}}`,
			"a > 1 v5 born -1 dead -1"},
		"no expression": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a >", good) + `},"topic":"T"}}}`,
			"a > v5 born -1 dead -1 not compiled"},
		"other bits": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a > 1",
			`{"bitNum":120,"bitPos":[24,26,83]}`) + `},"topic":"T"}}}`, "none"},
		"bits outside": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a > 1",
			`{"bitNum":112,"bitPos":[24,26,112]}`) + `},"topic":"T"}}}`, "none"},
		"no bits": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a > 1", `null`) + `},"topic":"T"}}}`, "none"},
		"another's bits": {`{"filterDataByTopic":{"T":{"groupFilterData":{` + entry("G", "a > 1",
			good) + `}},"U":{"groupFilterData":{` + entry("H", "a", `{"bitNum":8,"bitPos":[1]}`) + `}}}}`, "none"},
		"nulls": {`{"filterDataByTopic":{"U":null,"T":{"groupFilterData":{"H":null,` + entry("G", "a > 1",
			good) + `},"topic":"T"}}}`, "a > 1 v5 born -1 dead -1"},
		"empty": {`{}`, "none"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			f := newTestFilters(t, storetest.TempDir(t))
			f.log = slog.New(slog.DiscardHandler)
			f.clock = time.UnixMilli(1_700_000_000_000)
			if err := os.WriteFile(f.path, []byte(tc.text), 0o644); err != nil {
				t.Fatal(err)
			}
			if err := f.load(); err != nil {
				t.Fatal(err)
			}
			if got := f.state("T", "G"); got != tc.want {
				t.Errorf("%s, want %s", got, tc.want)
			}

			f.BitMap("T", "a\x012")
			if err := f.Save(); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestDeadFiltersExpire drops groups that are dead for too long.
func TestDeadFiltersExpire(t *testing.T) {
	t.Parallel()

	f := newTestFilters(t, storetest.TempDir(t), func(c *config.Config) { c.FilterDataCleanTimeSpan = 1000 })
	f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1", 5), sqlSub("U", "a > 1", 5)})
	f.Register("H", []protocol.SubscriptionData{sqlSub("T", "a > 1", 5)})
	f.after(time.Millisecond)
	f.Unregister("G")
	f.after(999 * time.Millisecond)
	f.removeExpired()
	if f.Get("T", "G") == nil {
		t.Error("forgotten too early")
	}

	f.after(time.Millisecond)
	f.removeExpired()
	if f.Get("T", "G") != nil || f.Get("U", "G") != nil || f.Get("T", "H") == nil {
		t.Errorf("T of G %s, U of G %s, T of H %s", f.state("T", "G"), f.state("U", "G"), f.state("T", "H"))
	}
	if len(f.topics) != 1 {
		t.Errorf("%d topics are left, want T", len(f.topics))
	}
}

// TestFilterBirthIsAtomic: no message may be dispatched between a filter's born time and its insertion into the
// table. That message's bits would wrongly say that the filter rejects it.
func TestFilterBirthIsAtomic(t *testing.T) {
	t.Parallel()

	f := newTestFilters(t, storetest.TempDir(t))
	f.now = func() time.Time {
		if f.mu.TryRLock() {
			f.mu.RUnlock()
			t.Error("a message can be dispatched without the filter after it was born")
		}
		return f.clock
	}

	f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a > 1", 5)})
	if got := f.state("T", "G"); got != "a > 1 v5 born 0" {
		t.Error(got)
	}
}

// TestBitMap has the bits of the groups that want a message, dead ones too.
func TestBitMap(t *testing.T) {
	t.Parallel()

	f := newTestFilters(t, storetest.TempDir(t))
	if f.BitMap("T", "a\x015") != nil {
		t.Error("bits of a topic without filters")
	}

	f.Register("G", []protocol.SubscriptionData{sqlSub("T", "a = 5", 5)})
	f.Register("H", []protocol.SubscriptionData{sqlSub("T", "a = 6", 5)})
	f.Unregister("H")

	for properties, want := range map[string][]int32{
		"a\x015": f.bloom.Of("G#T"), "a\x016": f.bloom.Of("H#T"), "a\x017": nil, "": nil,
	} {
		var got []int32
		for i, b := range f.BitMap("T", properties) {
			for j := range int32(8) {
				if b>>j&1 == 1 {
					got = append(got, int32(i)*8+j)
				}
			}
		}

		want = slices.Compact(slices.Sorted(slices.Values(want)))
		if !slices.Equal(got, want) {
			t.Errorf("%q: bits %v, want %v", properties, got, want)
		}
	}
}

func TestFilterLimit(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(t.TempDir())
	f, err := newConsumerFilters(vfs.OS, func() *config.Config { return &cfg }, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	register := func(topic string, version int64) error {
		return f.Register("g",
			[]protocol.SubscriptionData{{Topic: topic, ExpressionType: protocol.ExpressionSQL92, SubString: "a > 1", SubVersion: version}})
	}

	budget.Settings{MaxRequestMemory: budget.MinLimit}.BoundTables(&f.Memory)
	long := strings.Repeat("x", budget.MinLimit/16)
	if err := errors.Join(register(long, 1), register(long[1:], 1)); err != nil {
		t.Fatal(err)
	}
	if err := register(long[2:], 1); !errors.Is(err, budget.ErrTablesFull) || f.Get(long[2:], "g") != nil {
		t.Errorf("beyond the limit: %v", err)
	}
	if err := register(long, 2); err != nil {
		t.Errorf("existing filter: %v", err)
	}

	f.set(long, "g", nil)
	if err := register(long[2:], 1); err != nil {
		t.Errorf("after removal: %v", err)
	}
}

// TestMatchUnit trusts bits only where dispatch had computed them for the group.
func TestMatchUnit(t *testing.T) {
	t.Parallel()

	filters, err := newConsumerFilters(nil, func() *config.Config {
		c := config.Default()
		return &c
	}, brokertest.Log(t))
	if err != nil {
		t.Fatal(err)
	}

	compiled, err := filter.Compile("a = 1")
	if err != nil {
		t.Fatal(err)
	}

	positions := filters.bloom.Of("G#T")
	set := make([]byte, 14)
	none := make([]byte, 14)
	filters.bloom.Set(set, positions)

	data := func(change func(*FilterData)) *FilterData {
		d := &FilterData{Compiled: compiled}
		d.BornTime = 100
		d.BloomFilterData = &protocol.BloomFilterData{BitNum: 112, BitPos: positions}
		if change != nil {
			change(d)
		}
		return d
	}

	for _, tc := range []struct {
		name string
		data *FilterData
		ext  *store.ExtUnit
		want bool
	}{
		{"hit", data(nil), &store.ExtUnit{StoreTime: 101, BitMap: set}, true},
		{"miss", data(nil), &store.ExtUnit{StoreTime: 101, BitMap: none}, false},
		{"before the group", data(nil), &store.ExtUnit{StoreTime: 100, BitMap: none}, true},
		{"no extension", data(nil), nil, true},
		{"no bits", data(nil), &store.ExtUnit{StoreTime: 101}, true},
		{"shorter bits", data(nil), &store.ExtUnit{StoreTime: 101, BitMap: none[:13]}, true},
		{"longer bits", data(nil), &store.ExtUnit{StoreTime: 101, BitMap: make([]byte, 15)}, true},
		{"no filter", nil, &store.ExtUnit{StoreTime: 101, BitMap: none}, true},
		{"no expression", data(func(d *FilterData) { d.Compiled = nil }), &store.ExtUnit{StoreTime: 101, BitMap: none}, true},
		{"no positions", data(func(d *FilterData) { d.BloomFilterData = nil }), &store.ExtUnit{StoreTime: 101, BitMap: none}, true},
		{"other positions", data(func(d *FilterData) {
			d.BloomFilterData = &protocol.BloomFilterData{BitNum: 112, BitPos: positions[:2]}
		}), &store.ExtUnit{StoreTime: 101, BitMap: none}, true},
		{"other size", data(func(d *FilterData) {
			d.BloomFilterData = &protocol.BloomFilterData{BitNum: 104, BitPos: positions}
		}), &store.ExtUnit{StoreTime: 101, BitMap: none[:13]}, true},
	} {
		f := &SQLFilter{Topic: "T", Data: tc.data, Filters: filters}
		if got := f.MatchUnit(0, tc.ext); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func sqlSub(topic, expression string, version int64) protocol.SubscriptionData {
	return protocol.SubscriptionData{
		Topic: topic, SubString: expression, SubVersion: version, ExpressionType: protocol.ExpressionSQL92,
	}
}
