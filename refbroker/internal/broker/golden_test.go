package broker

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/fastjson"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/statictopic"
)

// testdata/java-config holds the config directories of two Java brokers, one of them with enableLmq.
// TestConfigFiles in test/ made them write all their files.
const goldenConfigs = "testdata/java-config"

// goldenConfig is the settings of a broker on a copy of such a directory, with as
// many delayed messages in the log as the Java broker had delivered.
func goldenConfig(t *testing.T, which string) Config {
	t.Helper()

	cfg := brokertest.Config(storetest.TempDir(t))
	cfg.EnableLmq = which == "lmq"
	cfg.BrokerName = "broker-a"
	cfg.EnablePropertyFilter = true
	cfg.FilterDataCleanTimeSpan = 1 << 50 // filters of a day ago are not forgotten

	p := startWith(t, cfg)
	for range 3 {
		p.Send("T", 0, "x", "DELAY\x011\x02")
	}

	p.close()
	if err := os.RemoveAll(cfg.ConfigDir()); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(cfg.ConfigDir(), os.DirFS(filepath.Join(goldenConfigs, which))); err != nil {
		t.Fatal(err)
	}

	return cfg
}

func readJSON(t *testing.T, path string) (v any) {
	t.Helper()

	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	standard, err := fastjson.ToStandard(text)
	if err == nil {
		err = json.Unmarshal(standard, &v)
	}
	if err != nil {
		t.Fatalf("%s: %v\n%s", path, err, text)
	}

	return v
}

// changeAllTables makes a broker rewrite all its files with new entries.
func (p *connectedBroker) changeAllTables() {
	p.T.Helper()
	b := p.b
	b.tables.Topics.Update(protocol.NewTopicConfig("New"))
	if _, err := b.tables.Topics.SetMapping(protocol.NewTopicConfig("NewStatic"), &statictopic.Mapping{}, false); err != nil {
		p.T.Error(err)
	}

	b.tables.Groups.Update(protocol.NewSubscriptionGroupConfig("New"))
	b.tables.Groups.SetReadable("New", "T", false)
	b.tables.Offsets.Commit(protocol.TopicGroup{Topic: "T", Group: "New"}, 0, 1)
	b.tables.Filters.Register("New",
		[]protocol.SubscriptionData{{Topic: "T", SubString: "a = 'x'", ExpressionType: "SQL92", SubVersion: 2}})
	delays := b.delay.Snapshot()
	b.delay.AdvanceTo(&protocol.DelayOffsetTable{OffsetTable: map[int32]int64{18: 1}})
	b.delay.SyncFromMaster(&delays) // as before, but unsaved
	if err := b.tables.Modes.Set(protocol.MessageRequestMode{Topic: "T", ConsumerGroup: "New", Mode: meta.ModePop}); err != nil {
		p.T.Error(err)
	}
}

// TestJavaFilesLoseNothing runs a broker on the files of a Java broker and changes them. They must keep all
// their content, and so must the .bak files.
func TestJavaFilesLoseNothing(t *testing.T) {
	t.Parallel()

	for _, which := range []string{"plain", "lmq"} {
		cfg := goldenConfig(t, which)
		p := startWith(t, cfg)
		p.changeAllTables()
		p.close()
		golden, err := filepath.Glob(filepath.Join(goldenConfigs, which, "*"))
		if err != nil || len(golden) < 10 {
			t.Fatalf("%v %v", golden, err)
		}

		rewritten := 0
		for _, file := range golden {
			name := filepath.Base(file)
			if strings.HasSuffix(name, ".bak") {
				continue
			}

			before := readJSON(t, file)
			after := readJSON(t, filepath.Join(cfg.ConfigDir(), name))
			for _, what := range missingPaths(before, after, "$") {
				t.Errorf("%s/%s lost %s", which, name, what)
			}

			if !cmp.Equal(before, after) {
				rewritten++
				if bak := missingPaths(before, readJSON(t, filepath.Join(cfg.ConfigDir(), name+".bak")), "$"); bak != nil {
					t.Errorf("%s/%s.bak lost %s", which, name, bak)
				}
			}
		}

		if rewritten < 5 {
			t.Errorf("%s: only %d files were rewritten", which, rewritten)
		}
	}
}

// missingPaths returns the JSON paths that are in a but not in b. Versions may be newer. The list of groups
// with offsets for a topic may be missing, because it follows from the offsets.
func missingPaths(a, b any, path string) (all []string) {
	was, ok := a.(map[string]any)
	is, still := b.(map[string]any)
	if !ok || !still {
		if !cmp.Equal(a, b) {
			return []string{fmt.Sprintf("%s: %v became %v", path, a, b)}
		}
		return nil
	}

	for _, k := range slices.Sorted(maps.Keys(was)) {
		switch {
		case path == "$" && k == "groupTopicMap":
		case path == "$" && k == "dataVersion":
			if x, y := version(was[k]), version(is[k]); slices.Compare(x, y) > 0 {
				all = append(all, fmt.Sprintf("the version: %v became %v", x, y))
			}
		default:
			all = append(all, missingPaths(was[k], is[k], path+"."+k)...)
		}
	}

	return all
}

// version returns the parts of a DataVersion, most significant first.
func version(v any) []float64 {
	var parts []float64
	for _, k := range []string{"stateVersion", "counter", "timestamp"} {
		m, _ := v.(map[string]any)
		n, _ := m[k].(float64)
		parts = append(parts, n)
	}
	return parts
}

// TestBackups starts on each file of a Java broker damaged in each way.
func TestBackups(t *testing.T) {
	t.Parallel()

	const missing, empty, torn = "missing", "empty", "torn"
	damage := func(path, how string) {
		text, err := os.ReadFile(path)
		switch how {
		case missing:
			err = os.Remove(path)
		case empty:
			err = os.WriteFile(path, nil, 0o644)
		case torn:
			err = os.WriteFile(path, text[:len(text)/2], 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{
		"topics.json", "subscriptionGroup.json", "consumerOffset.json", "delayOffset.json", "messageRequestMode.json",
		"consumerFilter.json",
	} {
		for _, row := range []struct {
			file, bak string
			starts    bool
			content   bool // of the .bak
		}{
			{missing, "", true, true}, {empty, "", true, true}, {torn, "", true, true},
			{missing, missing, true, false}, {empty, missing, true, false}, {empty, empty, true, false},
			{torn, missing, false, false}, {missing, torn, false, false}, {torn, torn, false, false},
		} {
			t.Run(name+" "+row.file+" bak "+row.bak, func(t *testing.T) {
				t.Parallel()

				cfg := goldenConfig(t, "plain")
				path := filepath.Join(cfg.ConfigDir(), name)
				content, err := os.ReadFile(path)
				if err == nil {
					err = os.WriteFile(path+".bak", content, 0o644)
				}
				if err != nil {
					t.Fatal(err)
				}

				damage(path, row.file)
				damage(path+".bak", row.bak)
				b, err := New(cfg, brokertest.Log(t))
				if err != nil {
					t.Fatal(err)
				}

				p := &connectedBroker{brokertest.Client{T: t}, b}
				err = b.Start()
				if !row.starts {
					if err == nil || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "\n") {
						t.Errorf("start: %v", err)
					}
					return
				}

				if err != nil {
					t.Fatal(err)
				}

				p.changeAllTables()
				if err := b.Close(); err != nil {
					t.Error(err)
				}

				var was any = map[string]any{}
				if row.content {
					was = readJSON(t, filepath.Join(goldenConfigs, "plain", name))
				}
				if what := missingPaths(was, readJSON(t, path), "$"); what != nil {
					t.Errorf("lost %v", what)
				}
				if _, err := os.Stat(path + ".broken"); (err == nil) != (row.file == torn) {
					t.Errorf("the torn file kept aside: %v", err)
				}
				if _, err := os.Stat(path + ".bak"); err != nil && row.content {
					t.Errorf("the .bak: %v", err)
				}
			})
		}
	}
}
