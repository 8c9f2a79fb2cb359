package main

import (
	"errors"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"rmqbench/internal/setting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

// quickWorkload is the workload of a run without a file. Its flags become settings, so that the run is
// recorded, resumed and reproduced like any other.
const quickWorkload = language.LibraryPrefix + "quick"

// noGroup is the value of --group for a run without a consumer.
const noGroup = "none"

// quickFlags are the flags of a run without a file. Each has a function that returns the paths and values that it sets.
var quickFlags = []struct {
	name, usage string
	sets        func(value string) setting.List
}{
	// It replaces the phase, so that the default duration does not end it. The flags after it still apply.
	{"messages", "send exactly `N` messages; --duration is then an optional upper bound", func(n string) setting.List {
		return setting.List{{Path: "phases.load", Value: "{messages: " + strconv.Quote(n) + ", arrivals: 1000/s}"}}
	}},
	{"rate", "send at `RATE`, such as 5000/s or 20MB/s, or max (default 1000/s)", setsPath("phases.load.arrivals")},
	{"duration", "send for this `TIME` (default 10s)", setsPath("phases.load.duration")},
	{"size", "`SIZE` of each body (default 1KiB)", setsPath("producers.producer.size")},
	{"topic", "`NAME` of the topic; an existing one with --endpoint or --set provision=false (default rmqbench)",
		func(name string) setting.List {
			return setting.List{{Path: "topics", Value: "{" + strconv.Quote(name) + ": {}}"}}
		}},
	{"group", "`NAME` of the consumer group, or " + noGroup + " to only send (default consumer)", func(name string) setting.List {
		if name == noGroup {
			return setting.List{{Path: "consumers", Value: "{}"}, {Path: "thresholds", Value: "[]"}}
		}
		return setting.List{{Path: "consumers", Value: "{" + strconv.Quote(name) + ": {}}"}}
	}},
}

func setsPath(path string) func(string) setting.List {
	return func(value string) setting.List { return setting.List{{Path: path, Value: value}} }
}

func registerQuickFlags(flags *pflag.FlagSet) {
	for _, q := range quickFlags {
		flags.String(q.name, "", "without a WORKLOAD: "+q.usage)
	}
}

// explainMissingName adds the flags for names to an error about a topic or group that does not exist.
func explainMissingName(err error) error {
	if !errors.Is(err, driver.ErrNoTopic) && !errors.Is(err, driver.ErrNoGroup) {
		return err
	}
	return usagef("%w\nName existing ones with --topic and --group; with --namesrv and admin rights, the run creates its own", err)
}

// chooseWorkload returns the workload that args name, or else quickWorkload. For the latter it puts the values
// of the quickFlags in front of f.set.
func (f *runFlags) chooseWorkload(flags *pflag.FlagSet, args []string) (string, error) {
	var sets setting.List
	flagOf := map[setting.Origin]string{} // the flag with its value
	for _, q := range quickFlags {
		flag := flags.Lookup(q.name)
		value := flag.Value.String()
		switch {
		case !flag.Changed:
			continue
		case len(args) > 0:
			return "", usagef("--%s is for a run without a workload: omit %s, or change its values with --set "+
				"(for example intensity=2 or scale=0.5)", q.name, args[0])
		case strings.TrimSpace(value) == "":
			return "", usagef("--%s wants a value", q.name)
		}

		for _, set := range q.sets(value) {
			if hasKey(f.set, setting.Workload, set.Path) {
				return "", usagef("--%s and --set %s=… set the same value: omit one of them", q.name, set.Path)
			}

			set.Scope = setting.Workload
			set.Origin = flagOrigin(q.name)
			sets = append(sets, set)
			flagOf[set.Origin] = "--" + q.name + " " + value
		}
	}

	if len(args) == 1 {
		return args[0], nil
	}
	if len(sets) == 0 {
		return "", usagef("want WORKLOAD, for example: rmqbench run flashsale.yaml\n" +
			"or a load without a file: rmqbench run --rate 5000/s --duration 30s --size 1KiB")
	}

	// An error in a flag is reported in the flag's terms. Others may depend on --set, and are reported later.
	_, err := language.Load(quickWorkload, language.Options{Set: sets})
	if all, ok := errors.AsType[*language.Errors](err); ok {
		for _, e := range all.List {
			if message, suggestion := e.Parts(); e.Set != "" {
				return "", usagef("%s: %s", flagOf[sets[e.SetIndex()].Origin], message.And(suggestion))
			}
		}
	}

	f.set = append(sets, f.set...)
	return quickWorkload, nil
}
