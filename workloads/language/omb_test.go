package language

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/workloads"
)

// ombSample is a workload in OMB's format. Tests append to it, since the last of duplicate keys counts.
const ombSample = `name: 3 topics / 12 partitions, ${not a variable}
topics: 3
partitionsPerTopic: 12
messageSize: 200
useRandomizedPayloads: true
randomBytesRatio: 0.25
randomizedPayloadPoolSize: 10
subscriptionsPerTopic: 2
consumerPerSubscription: 5
producersPerTopic: 4
producerRate: 7000
testDurationMinutes: 2
`

// ombSampleInOurs is ombSample, translated by hand.
const ombSampleInOurs = `description: 3 topics / 12 partitions, $ {not a variable}
topics: {benchmark: {count: 3, queues: 12, perBroker: false}}
producers: {producer: {count: 4, size: 200B, content: {kind: compressible, ratio: 25%}}}
consumers: {sub-1: {members: 5}, sub-2: {members: 5}}
phases:
  warm-up: {duration: 1m, arrivals: 7000/s}
  load: {duration: 2m, arrivals: 7000/s}
`

// sameLoad compares plans without what describes their files.
var sameLoad = cmp.Options{
	cmpopts.IgnoreFields(workloads.Plan{}, "File", "Text", "SHA256", "Set", "Variables", "Notes", "SearchFrom"),
	cmpopts.IgnoreFields(workloads.Content{}, "Path"),
}

func writeTestFile(t *testing.T, path, text string) string {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o600)); err != nil {
		t.Fatal(err)
	}
	return path
}

// Each OMB text gives the plan of a translation by hand, and so does its import.
func TestOMBTranslation(t *testing.T) {
	t.Parallel()

	const content, backlog = "producers.producer.content=", "phases={warm-up: {duration: 1m, arrivals: 7000/s}, " +
		"backlog: {messages: 2684355, arrivals: 7000/s, members: {sub-1: 0, sub-2: 0}}, " +
		"catch-up: {messages: 2684355, arrivals: 7000/s, members: {sub-1: 5, sub-2: 5}}, load: {duration: 2m, arrivals: 7000/s}}"
	maxRate := []string{"phases.warm-up.arrivals=max", "phases.load.arrivals=max"}
	for _, c := range []struct {
		before, after string
		set, ours     []string
		note          string
	}{
		{},
		{before: "\ufeff%YAML 1.1\n---\n", after: "---\nproducerRate: 1\n"},
		{after: "producerRate: &rate !!int 7_000\ntopics: \"3\"\nmessageSize: 2e2\npartitionsPerTopic: 0xC\n" +
			"useRandomizedPayloads: True\n"},
		{after: "name: 3 topics /\n  12 partitions, ${not a variable}\r\npayloadFile: null\r\nwarmupDurationMinutes:\r\n"},
		{after: "partitionsPerTopic: \"012\"\n"},
		{after: "testDurationMinutes: 2.9\n", note: "counts as 2"},
		{after: "producerRat: 5\nother: {a: [1]}\n", note: "did you mean `producerRate`"},
		{after: "producerRate: 10000000\n", ours: maxRate},
		{after: "producerRate: 0\n", ours: maxRate, note: "rmqbench capacity"},
		{after: "warmupDurationMinutes: 0\n", ours: []string{"phases={load: {duration: 2m, arrivals: 7000/s}}"}},
		{after: "keyDistributor: KEY_ROUND_ROBIN\n", ours: []string{"producers.producer.keys={kind: uniform, count: 10000}"}},
		{after: "keyDistributor: random\n", note: "counts as NO_KEY"},
		{after: "randomBytesRatio: 0\n", ours: []string{content + "zero"}},
		{after: "randomBytesRatio: 1\n", ours: []string{content + "random"}},
		{after: "subscriptionsPerTopic: 0\n", ours: []string{"consumers={}"}, note: "no consumers"},
		{after: "consumerBacklogSizeGB: 1\n", ours: []string{backlog}, note: "catch-up"},
		{after: "useRandomizedPayloads: false\npayloadFile: payload/payload-200b.data\n", ours: []string{content + "compressible"},
			note: "was not found"},
		{set: []string{"scale=0.5", "topics=7", "topics.benchmark.queues=2", "producersPerTopic=1"},
			ours: []string{"scale=0.5", "topics.benchmark.count=7", "topics.benchmark.queues=2", "producers.producer.count=1"}},
	} {
		want, err := Parse("w.yaml", []byte(ombSampleInOurs), settingtest.Flags(c.ours...))
		if err != nil {
			t.Fatal(err)
		}

		file := writeTestFile(t, filepath.Join(t.TempDir(), "w.yaml"), c.before+ombSample+c.after)
		got, err := Load(file, Options{Set: settingtest.Flags(c.set...)})
		if err != nil {
			t.Errorf("%q: %v", c.after, err)
			continue
		}
		if diff := cmp.Diff(want, got, sameLoad); diff != "" {
			t.Errorf("%q: %s", c.after, diff)
		}
		if notes := i18n.Join(got.Notes, "\n").Text; (notes == "") != (c.note == "") || !strings.Contains(notes, c.note) {
			t.Errorf("%q: notes %q, want %q", c.after, notes, c.note)
		}

		text, err := Import(file, Options{Set: settingtest.Flags(c.set...)})
		if err != nil {
			t.Fatal(err)
		}
		if imported, err := Parse("other.yaml", []byte(text), nil); err != nil || !cmp.Equal(got, imported, sameLoad) ||
			got.SHA256 != imported.SHA256 {
			t.Errorf("%q: the import differs (%v):\n%s", c.after, err, text)
		}
	}
}

// A payload is found above the workload's directory. The hash does not depend on where both are.
func TestOMBPayloadFile(t *testing.T) {
	t.Parallel()

	body := strings.Repeat("ab", 100)
	hashes := map[string]bool{}
	for range 2 {
		dir := t.TempDir()
		writeTestFile(t, filepath.Join(dir, "payload", "own.data"), body)
		file := writeTestFile(t, filepath.Join(dir, "workloads", "w.yaml"),
			ombSample+"useRandomizedPayloads: no\npayloadFile: payload/own.data\n")
		text, err := Import(file, Options{})
		if err != nil {
			t.Fatal(err)
		}

		elsewhere := writeTestFile(t, filepath.Join(t.TempDir(), "my.yaml"), text)
		extending := writeTestFile(t, filepath.Join(dir, "my.yaml"), "extends: workloads/w.yaml\nthresholds: [lost == 0]\n")
		for _, name := range []string{file, elsewhere, extending} {
			p, err := Load(name, Options{})
			if err != nil || string(p.Producers[0].Content.Data) != body {
				t.Fatalf("%s does not have the payload: %v", name, err)
			}
			if name == file {
				hashes[p.SHA256] = true
			}
		}

		if _, err := Load(file, Options{Set: settingtest.Flags("messageSize=100")}); err == nil ||
			!strings.Contains(err.Error(), "has 200 bytes") {
			t.Errorf("a payload of another size: %v", err)
		}
	}

	if len(hashes) != 1 {
		t.Error("the hash depends on the directory")
	}
}

// Each mistake gives one error, at its line in the OMB file.
func TestOMBErrors(t *testing.T) {
	t.Parallel()

	for last, want := range map[string]string{
		"topics: 100000":                                       "Linux allows",
		"topics: 0":                                            "at least 1",
		"topics: [1, 2]":                                       "must be a number",
		"messageSize: 1KiB":                                    "without a unit",
		"messageSize: 2000000000":                              "at most",
		"producersPerTopic: 5000":                              "at most",
		"consumerPerSubscription: 5000":                        "at most",
		"subscriptionsPerTopic: 1e18":                          "at most 200",
		"testDurationMinutes: 0":                               "without end",
		"testDurationMinutes: 99999":                           "at most",
		"randomBytesRatio: 1.5":                                "between 0 and 1",
		"useRandomizedPayloads: maybe":                         "true or false",
		"producerRate: 0\nconsumerBacklogSizeGB: 1":            "above 0",
		"useRandomizedPayloads: false\npayloadFile: mine.data": "no file `mine.data`",
	} {
		_, err := Parse("w.yaml", []byte(ombSample+last), nil)
		all, _ := errors.AsType[*Errors](err)
		if all == nil || len(all.List) != 1 || all.List[0].Line != strings.Count(ombSample+last, "\n")+1 ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: want one error with %q in the last line, got %v", last, want, err)
		}
	}

	if _, err := Parse("w.yaml", []byte(ombSample), settingtest.Flags("producerRat=5")); err == nil ||
		!strings.Contains(err.Error(), "`producerRate`?") {
		t.Errorf("a misspelt --set: %v", err)
	}
	if _, err := Parse("w.yaml", []byte("producerRate: 5\n"), nil); err == nil ||
		!strings.Contains(err.Error(), "has no `messageSize`") {
		t.Errorf("a missing key: %v", err)
	}
	if _, err := Import("smoke", Options{}); err == nil || !strings.Contains(err.Error(), "is not a workload of") {
		t.Errorf("importing our own format: %v", err)
	}
}

func TestProducerDefaults(t *testing.T) {
	t.Parallel()

	file := writeTestFile(t, filepath.Join(t.TempDir(), "w.yaml"), `
producers: {large: {size: 8KiB}, own: {size: 8KiB, batch: 2, maxInFlight: 5}, small: }
consumers: {c: }
phases: {load: {duration: 1s, arrivals: {large: 10/s, own: 10/s, small: 10/s}}}`)
	p, err := Load(file, Options{Producers: ProducerDefaults{MaxInFlight: 77, CompressFrom: 4096, Delay: time.Minute}})
	if err != nil {
		t.Fatal(err)
	}

	large := p.Producers[0]
	own := p.Producers[1]
	small := p.Producers[2]
	if large.MaxInFlight != 77 || large.Compression != workloads.Zlib || large.Delay.After.A != 60e6 || small.Compression != "" ||
		own.MaxInFlight != 5 || own.Compression != "" || own.Delay.Enabled() || p.Phases[1].Duration != 90*time.Second {
		t.Errorf("%+v\n%+v", p.Producers, p.Phases)
	}
	if p, err = Load(file, Options{Producers: ProducerDefaults{Linger: time.Millisecond}}); err != nil {
		t.Fatal(err)
	}
	if large, own := p.Producers[0], p.Producers[1]; large.AutoBatch == nil || own.AutoBatch != nil {
		t.Errorf("%+v, want batches by time only for the group without its own", p.Producers)
	}
}
