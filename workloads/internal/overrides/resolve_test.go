package overrides

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/language"
)

// loaded is the outcome of all steps of a Loader.
type loaded struct {
	*Loader
	plan     *workloads.Plan
	warnings string
}

func loadAll(t *testing.T, workload, profile string, settings setting.List) (all loaded, err error) {
	t.Helper()

	config := Config{Profile: profile, Settings: settings, ClientKeys: drivers.ClientKeys, GoSchema: cli.Schema{}}
	if all.Loader, err = NewLoader(config); err != nil {
		return all, err
	}
	if all.plan, err = all.LoadPlan(t.Context(), workload); err != nil {
		return all, err
	}
	if _, err := all.LoadProfile(); err != nil {
		return all, err
	}

	warnings, err := all.Check(t.Context(), all.plan)
	all.warnings = strings.Join(results.Texts(warnings), "\n")
	return all, err
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()

	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestUnknownKeysAreSuggestedFromAnyScope(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ profile, set, want string }{
		{"go-single", "flushDiskType=SYNC_FLUSH", "did you mean `broker.flushDiskType`?"},
		{"go-single", "flushDiskTyp=SYNC_FLUSH", "did you mean `broker.flushDiskType`?"},
		{"go-single", "settings.flushDiskType=SYNC_FLUSH", "did you mean `broker.flushDiskType`?"},
		{"go-controller", "replica=3", "did you mean `replicas`?"},
		{"go-single", "maxprocs=1", "did you mean `maxProcs`?"},
		{"go-single", "durabilty=fsync", "did you mean `durability`?"},
		{"java-single", "heap=1g", "did you mean `java.heap`?"},
		{"java-single", "jav.heap=1g", "did you mean `java.heap`?"},
		{"java-single", "java.hep=1g", "did you mean java.heap?"},
		{"external", "pods.selectr=a=b", "did you mean `pods.selector`?"},
		{"external", "nameserv=h:1", "did you mean `namesrv`?"},
		{"go-proxy", "remotingListenPort=1", "did you mean `proxy.remotingListenPort`?"},
		{"go-proxy", "proxy.flushDiskType=SYNC_FLUSH", "did you mean broker.flushDiskType?"},
		{"go-controller", "broker.replicas=3", "did you mean profile.replicas?"},
		{"go-controller", "workload.replicas=3", "did you mean `profile.replicas`?"},
		{"go-single", "serializeType=JSON", "did you mean `client.serializeType`?"},
		{"go-single", "broker.serializeType=JSON", "did you mean client.serializeType?"},
		{"kafka-single", "acks=1", "did you mean `client.acks`?"},
		{"rabbitmq-single", "queuetype=quorum", "did you mean `client.queueType`?"},
		{"go-single", "cluster=east", "cluster applies only to "},
		{"go-single", "pods.selector=a=b", "pods.selector applies only to "},
		{"go-single", "broker.intensity=2", "did you mean workload.intensity?"},
		{"go-single", "acl=mine.yml", "acl can be set only in a profile file"},
		{"java-single", "java.options=-ea", "java.options can be set only in a profile file"},
		{"go-single", "sede=3", "did you mean `seed`?"},
		{"go-single", "size=1KiB", "did you mean `producers."},
	} {
		_, err := loadAll(t, "smoke", tt.profile, settingtest.Flags(tt.set))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s on %s: %v\nwant %q", tt.set, tt.profile, err, tt.want)
		}
	}
}

func TestAmbiguousKeys(t *testing.T) {
	t.Parallel()

	workload := writeFile(t, "w.yaml", `vars: {replicas: 2, scale: 1, cluster: 1}
consumers: {c: {members: "${replicas}", threads: "${maxProcs:-4}", pullBatch: "${cluster}"}}
phases: {a: {duration: "${scale}s", arrivals: 10/s}}`)

	for _, tt := range []struct{ profile, set, want string }{
		{"go-controller", "replicas=3", "--set replicas is ambiguous"},
		{"go-controller", "replicas=3", "write vars.replicas or profile.replicas"},
		{"go-single", "maxProcs=1", "write vars.maxProcs or profile.maxProcs"},
		{"go-single", "scale=2", "write vars.scale or workload.scale"},
		{"external", "cluster=2", "write vars.cluster or profile.cluster"},
	} {
		_, err := loadAll(t, workload, tt.profile, settingtest.Flags(tt.set))
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s on %s: %v, want %q", tt.set, tt.profile, err, tt.want)
		}
	}

	set := settingtest.Flags("vars.replicas=5", "profile.replicas=3", "workload.scale=2", "cluster=7")
	got, err := loadAll(t, workload, "go-controller", set)
	if err != nil {
		t.Fatal(err)
	}
	if c := got.plan.Consumers[0]; c.Members != 5 || c.PullBatch != 7 || got.plan.Scale != 2 ||
		got.profile.Groups()["broker-a"] != 3 {
		t.Errorf("consumers %+v, scale %g, brokers %v", c, got.plan.Scale, got.profile.Groups())
	}

	// A setting that is made with its scope is accepted, and is recorded so that it can be given again.
	got, err = loadAll(t, workload, "go-single", setting.List{{Scope: setting.Workload, Path: "scale", Value: "2"}})
	if err != nil || got.Settings().String() != "workload.scale=2" {
		t.Errorf("%v, %v", got.Settings(), err)
	}
}

// A varied setting may be the plain name of a broker setting.
func TestAmbiguousAxis(t *testing.T) {
	t.Parallel()

	workload := writeFile(t, "w.yaml", `vars: {maxMessageSize: 1024}
producers: {p: {size: "${maxMessageSize}B"}}
phases: {a: {duration: 1s, arrivals: 10/s}}`)
	parse := func(varied string) error {
		_, err := ParseAxes(t.Context(), workload, Config{GoSchema: cli.Schema{}}, setting.ParseAll(setting.VaryFlag, varied))
		return err
	}

	const want = "write vars.maxMessageSize or broker.maxMessageSize"
	if err := parse("maxMessageSize=2048,4096"); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
	for _, varied := range []string{"vars.maxMessageSize=2048,4096", "broker.maxMessageSize=2048,4096"} {
		if err := parse(varied); err != nil {
			t.Errorf("%s: %v", varied, err)
		}
	}
}

// Otherwise a plain name that the documentation uses would be ambiguous.
func TestBuiltInNamesAreDistinct(t *testing.T) {
	t.Parallel()

	external, err := profiles.Load(profiles.ExternalName)
	if err != nil {
		t.Fatal(err)
	}

	keys := slices.Concat(external.ReservedKeys(), language.TopKeys(), []string{string(setting.Workload), string(setting.Profile)})
	if len(slices.Compact(slices.Sorted(slices.Values(keys)))) != len(keys) {
		t.Errorf("workloads and profiles share a key: %v", keys)
	}

	for _, entry := range language.Library() {
		plan, err := language.Load(entry.Name, language.Options{})
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range plan.Variables {
			if slices.Contains(keys, name) || slices.Contains(cli.Schema{}.Keys(profiles.RoleBroker), name) {
				t.Errorf("the variable %s of %s is also a key", name, entry.Name)
			}
		}
	}
}

func TestAllInvalidSettingsAreReportedInOrder(t *testing.T) {
	t.Parallel()

	set := slices.Concat(
		settingtest.Flags("tls=maybe", "replicas=99", "durability=lots", "broker.namesrvAddr=a", "replicas=3"),
		setting.ParseAll(setting.VaryFlag, "maxProcs=many"),
		setting.List{{Path: "endpoint", Value: "h:1", Origin: "--endpoint"}, {Path: "namespace", Value: "a b"}})
	_, err := loadAll(t, "smoke", "go-controller", set)
	if err == nil {
		t.Fatal("the settings were accepted")
	}

	var labels []string
	for line := range strings.Lines(err.Error()) {
		label, _, _ := strings.Cut(line, ":")
		labels = append(labels, label)
	}

	want := []string{"--set tls", "--set durability", "--set broker.namesrvAddr", "--vary maxProcs", "--endpoint", "namespace"}
	if !slices.Equal(labels, want) {
		t.Errorf("got %v, want errors of %q", err, want)
	}
}

func TestSourceOfBrokerSettings(t *testing.T) {
	t.Parallel()

	for origin, want := range map[setting.Origin]string{setting.SetFlag: "command line: ", "": "Options.Set: "} {
		_, err := loadAll(t, "smoke", "go-single", setting.ParseAll(origin, "broker.nothing=1"))
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got %v, want the source %q", err, want)
		}
	}
}

func TestProfileFileHasTheKeysOfSettings(t *testing.T) {
	t.Parallel()

	profile := writeFile(t, "p.yaml", `replicas: 3
durability: fsync
name: mine
kind: go
nodes: [{name: n, role: namesrv}, {name: c, role: controller}, {name: b, role: broker, replicas: 2}]`)
	got, err := loadAll(t, "smoke", profile, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got.Brokers().Overrides["flushDiskType"] != "SYNC_FLUSH" || got.profile.Groups()["b"] != 3 {
		t.Errorf("settings %v, brokers %v", got.Brokers(), got.profile.Groups())
	}

	got, err = loadAll(t, "smoke", profile, settingtest.Flags("durability=memory"))
	if err != nil || got.Brokers().Overrides["flushDiskType"] == "SYNC_FLUSH" {
		t.Errorf("a setting does not override the file: %v, %v", got.Brokers(), err)
	}
}

func TestOwnFileIsReadAsByTheBroker(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ conf, key, wantValue, wantWarning, wantError string }{
		{conf: "traceOn=true ", key: "traceOn", wantValue: "false", wantWarning: "b.conf:1 ends with a blank"},
		{conf: "\nfileReservedTime=500\t", key: "fileReservedTime", wantValue: "72", wantWarning: "ignores it and uses its default"},
		{conf: "authenticationEnabled=TRUE ", key: "authenticationEnabled", wantValue: "false", wantWarning: "reads it as false"},
		{conf: "enableControllerMode=true ", wantWarning: "are not used: enableControllerMode"},
		{conf: "autoCreateTopicEnable=false ", key: "autoCreateTopicEnable", wantValue: "false"},
		{conf: "flushDiskType=SYNC_FLUSH ", key: "flushDiskType", wantValue: "SYNC_FLUSH"},
		{conf: "deleteWhen=05 ", key: "deleteWhen", wantValue: "05"},
		{conf: "brokerId=0 ", key: "brokerId", wantValue: "0"},
		{conf: "\ufeff# comment\nfileReservedTime=5", key: "fileReservedTime", wantValue: "5"},
		{conf: "\ufefffileReservedTime=5", key: "fileReservedTime", wantValue: "72", wantWarning: "starts with a byte order mark"},
		{conf: "brokerRole=SLAVE\nbrokerId=1 ", wantError: "b.conf:2: brokerId \"1 \" ends with a blank"},
		{conf: "fileReservedTime=500\u3000", wantError: "is not a whole number"},
	} {
		conf := writeFile(t, "b.conf", tt.conf)
		profile := writeFile(t, "p.yaml",
			"name: p\nkind: go\nnodes: [{name: n, role: namesrv}, {name: b, role: broker, conf: "+conf+"}]")
		got, err := loadAll(t, "smoke", profile, nil)
		if err != nil || tt.wantError != "" {
			if err == nil || tt.wantError == "" || !strings.Contains(err.Error(), tt.wantError) {
				t.Errorf("%q: %v, want %q", tt.conf, err, tt.wantError)
			}
			continue
		}

		effective, err := cli.Schema{}.Effective(profiles.RoleBroker, got.profile.Nodes[1].Settings)
		if err != nil || effective[tt.key] != tt.wantValue {
			t.Errorf("%q: the broker uses %q, want %q; %v", tt.conf, effective[tt.key], tt.wantValue, err)
		}
		if !strings.Contains(got.warnings, tt.wantWarning) || (got.warnings == "") != (tt.wantWarning == "") {
			t.Errorf("%q: the warnings are %q, want %q", tt.conf, got.warnings, tt.wantWarning)
		}
	}
}
