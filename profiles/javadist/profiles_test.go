// These tests run profiles against the fake installations of the other tests.

package javadist_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
)

func TestNoJava(t *testing.T) {
	javadist.FakeMachine(t)
	t.Setenv("PATH", t.TempDir())
	_, err := javadist.Find(t.Context())
	if !errors.Is(err, javadist.ErrNoJava) || !strings.Contains(err.Error(), "install a JDK") {
		t.Errorf("got %v", err)
	}

	p, _ := profiles.Load("java-single")
	if _, err := p.Start(t.Context(), profiles.Options{}); !errors.Is(err, javadist.ErrNoJava) {
		t.Errorf("start: %v", err)
	}
}

// Version 4 has fewer parts, and needs files for its logs. It has no controllers.
func TestVersion4(t *testing.T) {
	bin, _ := javadist.FakeMachine(t)
	javadist.WriteScript(t, filepath.Join(bin, "mvn"),
		`for a in "$@"; do case $a in -DoutputDirectory=*) mkdir -p "${a#*=}";; esac; done
! grep -q controller "$4"`)

	for profile, want := range map[string]string{
		"java-single": "", "java-2m-2s-sync": "", "mixed-controller": "has no controllers",
	} {
		p, err := profiles.Load(profile)
		if err != nil {
			t.Fatal(err)
		}

		p.Java.Version = "4.9.8"
		if err := p.Prepare(t.Context(), func(i18n.Message) {}); (err == nil) != (want == "") ||
			(err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", profile, err, want)
		}
	}

	java, err := javadist.FindVersion(t.Context(), "4.9.8", func(i18n.Message) {})
	if err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"logback_namesrv.xml", "logback_broker.xml"} {
		if _, err := os.Stat(filepath.Join(java.Home, "conf", name)); err != nil {
			t.Error(err)
		}
	}
}

// goSchema stands for refbroker, which this package does not import.
var goSchema = javadist.Schema{profiles.RoleBroker: {
	"brokerClusterName": {}, "brokerName": {}, "flushDiskType": {}, "autoCreateTopicEnable": {},
	"allAckInSyncStateSet": {}, "slaveSyncInterval": {},
}}

func TestCheckSettingsOfJava(t *testing.T) {
	javadist.InstallFakeJars(t)

	for _, tt := range []struct{ profile, set, want string }{
		{"java-single", "transferMsgByHeap=false", ""},
		{"java-single", "brokerClusterName=inherited", ""},
		{"java-2m-2s-async", "brokerRole=SYNC_MASTER", ""},
		{"java-single", "flushDiskTyp=SYNC_FLUSH",
			"here: Apache RocketMQ 5.9.9 has no broker setting flushDiskTyp; did you mean flushDiskType?"},
		{"java-single", "authenticationEnabled=true", "has no broker setting authenticationEnabled"},
		{"java-single", "hooks=a", "has no broker setting hooks"},
		{"java-single", "hidden=1", "has no broker setting hidden"},
		{"java-single", "clusterName=overwritten", "has no broker setting clusterName"},
		{"java-single", "flushDiskType=sync_flush", `"sync_flush" is none of SYNC_FLUSH, ASYNC_FLUSH`},
		{"java-single", "transferMsgByHeap=yes", "neither true nor false"},
		{"java-single", "maxMessageSize=4294967296", "not a whole number of 32 bits"},
		{"java-single", "diskMaxUsedSpaceRatio=99", "from 10 to 95"},
		{"java-single", "brokerId=5", "a master neither"},
		{"java-controller", "brokerRole=SYNC_MASTER", "the controllers of java-controller decide"},
		{"mixed-go-controllers", "flushDiskType=SYNC_FLUSH", ""},
		{"mixed-go-controllers", "transferMsgByHeap=false", "refbroker has no broker setting"},
		{"mixed-go-controllers", "slaveSyncInterval=1", "5.9.9 has no broker setting"},
		{"mixed-controller", "slaveSyncInterval=1", ""},
	} {
		p, err := profiles.Load(tt.profile)
		if err != nil {
			t.Fatal(err)
		}

		key, value, _ := strings.Cut(tt.set, "=")
		err = p.CheckSettings(t.Context(), profiles.CheckOptions{
			Go: goSchema, Overrides: []profiles.Overrides{{Source: i18n.Plain("here"), Values: map[string]string{key: value}}},
		})
		if (tt.want == "" && err != nil) ||
			(tt.want != "" && (!errors.As(err, new(*profiles.SettingError)) || strings.Count(err.Error(), tt.want) != 1)) {
			t.Errorf("%s with %s: %v, want %q once", tt.profile, tt.set, err, tt.want)
		}
	}
}

func TestCheckSettingsByRole(t *testing.T) {
	javadist.InstallFakeJars(t)
	t.Chdir(t.TempDir())
	err := os.WriteFile("mine.yaml", []byte(`{name: mine, kind: java, java: {version: 5.3.3, heap: 1g}, nodes: [
  {name: n, role: namesrv, settings: {orderMessageEnable: true, mappedFileSize: 1}},
  {name: c, role: controller, replicas: 3, settings: {mappedFileSize: 1, flushDiskType: SYNC_FLUSH}},
  {name: b, role: broker}]}`), 0o600)
	if err != nil {
		t.Fatal(err)
	}

	p, err := profiles.Load("mine.yaml")
	if err != nil {
		t.Fatal(err)
	}

	const want = "profile mine.yaml, node n: Apache RocketMQ 5.9.9 has no namesrv setting mappedFileSize\n" +
		"profile mine.yaml, node c: Apache RocketMQ 5.9.9 has no controller setting flushDiskType"
	if err := p.CheckSettings(t.Context(), profiles.CheckOptions{}); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := errors.Join(p.Java.SetVersion("5.2.0"), p.CheckSettings(t.Context(), profiles.CheckOptions{})); err == nil ||
		!strings.Contains(err.Error(), "ROCKETMQ_HOME has Apache RocketMQ 5.9.9") {
		t.Errorf("a version that would not run: %v", err)
	}
}

func TestBuiltInVersionsArePinned(t *testing.T) {
	t.Parallel()
	for _, p := range profiles.Library() {
		if p.Java.Version != "" && !javadist.IsPinned(p.System.String(), p.Java.Version) {
			t.Errorf("%s: checksums/ has no file for %s %s", p.Name, p.System, p.Java.Version)
		}
	}
}

func TestSettingsOfStorePlugins(t *testing.T) {
	javadist.InstallFakeJars(t)

	const tiered, foreign = "org.apache.rocketmq.tiered.TieredStore", "com.example.Store"
	for _, tt := range []struct{ plugin, key, value, wantError, wantWarning string }{
		{tiered, "tieredCount", "1", "", ""},
		{tiered, "tieredCount", "x", "not a whole number", ""},
		{tiered, "tieredCont", "1", "did you mean tieredCount?", ""},
		{tiered, "exampleBucket", "b", "has no broker setting", ""},
		{"", "tieredCount", "1", "", "is read only with messageStorePlugIn=" + tiered},
		{"", "brokerRole", "ASYNC_MASTER", "", ""}, // the broker has it too
		{foreign, "exampleBucket", "b", "", "exampleBucket is passed on unchecked"},
		{foreign, "flushDiskTyp", "SYNC_FLUSH", "did you mean flushDiskType?", ""},
	} {
		p, err := profiles.Load("java-single")
		if err != nil {
			t.Fatal(err)
		}

		var warning, failure string
		err = p.CheckSettings(t.Context(), profiles.CheckOptions{
			Overrides: []profiles.Overrides{{Values: map[string]string{javadist.PluginKey: tt.plugin, tt.key: tt.value}}},
			Ignored:   func(e *profiles.SettingError) { warning += e.Error() },
			Warn:      func(m i18n.Message) { warning += m.Text },
		})
		if err != nil {
			failure = err.Error()
		}

		matches := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if !matches(failure, tt.wantError) || !matches(warning, tt.wantWarning) {
			t.Errorf("%+v: error %q, warning %q", tt, failure, warning)
		}
	}
}
