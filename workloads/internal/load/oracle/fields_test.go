package oracle

import (
	"go/parser"
	"go/token"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/results"
)

const processUsage = "cpuSeconds rssBytes peakBytes maxProcs gcPauseMillis gcMaxPauseMillis gcCycles machineCPU stealShare"

// exemptions has the fields of run.json that have no rule in the reference, with the reason.
var exemptions = func() map[string]string {
	all := map[string]string{}
	add := func(reason, prefix, fields string) {
		for field := range strings.FieldsSeq(fields) {
			all[prefix+field] = reason
		}
	}

	add("it describes the set-up", "",
		"schema id tool command workload profile driver client protocol environment image calibration generators.host")
	const ofProcess = "it measures a process, and not messages"
	add(ofProcess, "", "nodes")
	add(ofProcess, "generator.", processUsage)
	add(ofProcess, "generators.usage.", processUsage)
	add("the runner derives it from the record, and test/diagnosis checks it", "", "diagnosis")
	const ofGaps = "the reference checks the lengths and places of gaps, and the package outage how they are summed up"
	add(ofGaps, "", "faults.ranges")
	add(ofGaps, "outages.", "delayed gaps pathsInUse events places.queues places.servedMillis places.failing")
	add("the model has no application, and the package lag checks it against one", "phases.groups.", "watched members offsets")
	add("the model has no application, and test/service checks it against real ones", "",
		"watched phases.observed phases.groups.failures phases.groups.trend.maxWaitMillis")
	add("the model decides its transactions without asking a producer, and test/drivers has real checks", "",
		"ledger.transactionChecks")
	add("it is an estimate, which the package lag checks against known curves", "phases.groups.", "trend.growth overload")
	add("the model's runs are not searches, and the package search checks them against known limits", "", "search")
	add("it is prose", "", "verdict.reasons thresholds.actual.code thresholds.actual.args thresholds.advice events.result "+
		"faults.notes rejections.kind rejections.meaning rejections.setting rejections.help rejections.explanation")
	return all
}()

// neverWritten has the ends of the fields that the engine leaves empty. rejectUnchecked enforces that.
var neverWritten = []string{
	".others", "operations.broker", "brokers.group", "brokers.serviceTime", "brokers.errorLatency", "brokers.priorities",
}

// checkFieldCoverage fails for each field of run.json to which no seed has applied a rule.
func checkFieldCoverage(t *testing.T, rules map[string]bool) {
	var walk func(field string, of reflect.Type)
	walk = func(field string, of reflect.Type) {
		switch kind := of.Kind(); {
		case exemptions[field] != "", some(neverWritten, func(end string) bool { return strings.HasSuffix(field, end) }):
		case kind == reflect.Pointer, kind == reflect.Slice:
			walk(field, of.Elem())
		case kind == reflect.Struct && of != reflect.TypeFor[time.Time]() && of != reflect.TypeFor[results.Count]():
			for f := range of.Fields() {
				if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "-" && f.IsExported() {
					if name == "" && !f.Anonymous {
						name = f.Name
					}
					walk(strings.Trim(field+"."+name, "."), f.Type)
				}
			}
		case kind == reflect.Map: // one of its keys stands for all
			key := "*"
			for _, rule := range slices.Sorted(maps.Keys(rules)) {
				if rest, ok := strings.CutPrefix(rule, field+"."); ok {
					key, _, _ = strings.Cut(rest, ".")
				}
			}
			walk(field+"."+key, of.Elem())
		case !rules[field]:
			t.Errorf("no seed checks %s in run.json: define it in definitions.md, and give the reference a rule for it", field)
		}
	}

	walk("", reflect.TypeFor[results.Run]())
}

func TestReferenceImportsNoProductCode(t *testing.T) {
	t.Parallel()

	files, _ := filepath.Glob("reference*_test.go") // the pattern is valid
	files = append(files, "application_test.go", "hazards_test.go", "properties_test.go", "properties_application_test.go")
	for _, name := range append(files, "scenario_test.go", "workload_test.go", "log_test.go", "compare_test.go") {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}

		for _, spec := range file.Imports {
			if path := spec.Path.Value; strings.Contains(path, "rmqbench") || strings.Contains(path, ".") {
				t.Errorf("%s imports %s", name, path)
			}
		}
	}
}
