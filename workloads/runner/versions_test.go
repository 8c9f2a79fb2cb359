package runner

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting"
	"rmqbench/internal/setting/settingtest"
)

// withoutJars makes the test independent of the jars on this machine.
func withoutJars(t *testing.T) {
	t.Helper()
	t.Setenv("ROCKETMQ_HOME", "")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
}

func TestStartedVersionLacksFeature(t *testing.T) {
	withoutJars(t)

	for _, tt := range []struct{ workload, profile, set, want string }{
		{"delay.yaml", "java4-master-slave", "java.heap=1g",
			"4.9.7 has no timer messages; use version 5.0.0 or later, or use a delay level"},
		{"pop.yaml", "java-single", "java.version=4.9.7", "has no pop consumers"},
		{"smoke.yaml", "java-controller", "java.version=4.9.7",
			"has no controllers; use version 5.0.0 or later, or use the profile java-dledger"},
		{"smoke.yaml", "java-proxy-local", "java.version=4.9.7", "has no proxies"},
		{"smoke.yaml", "java4-acl", "broker.authenticationEnabled=true", "has no ACL 2.0"},
		{"smoke.yaml", "java4-acl", "java.version=5.3.3", "has no ACL 1.0 (aclEnable); use a version before 5.3.3"},
		{"smoke.yaml", "java4-acl", "java.version=5.3.2", ""},
		{"pop.yaml", "java-dledger", "java.version=5.10.0", ""},
	} {
		_, err := Prepare(t.Context(), Options{
			Workload: tt.workload, Profile: tt.profile, Driver: "wire", Set: settingtest.Flags(tt.set), Console: asCommand,
		})
		if (tt.want == "" && err != nil) || (tt.want != "" && (!errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%s on %s with %s: %v, want %q", tt.workload, tt.profile, tt.set, err, tt.want)
		}
	}
}

func TestJavaSettingsInComparison(t *testing.T) {
	withoutJars(t)
	base := Options{Workload: "smoke.yaml", Set: settingtest.Flags("java.heap=512m"), Console: asCommand}

	m := Matrix{
		Profiles: []string{"go-single", "java-single", "mixed-controller"}, Drivers: []string{"wire"},
		Vary: setting.ParseAll(setting.VaryFlag,
			"java.version=5.3.3,5.5.0",
		),
	}

	jobs, err := m.Prepare(t.Context(), base)
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, j := range jobs {
		got = append(got, strings.Join(append([]string{j.Profile.Name}, j.Options.Set.Strings()...), " "))
	}

	want := []string{
		"go-single", "java-single java.heap=512m java.version=5.3.3", "java-single java.heap=512m java.version=5.5.0",
		"mixed-controller java.version=5.3.3", "mixed-controller java.version=5.5.0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("variants %q", got)
	}

	m.Profiles = []string{"go-single", "go-controller"}
	m.Vary = nil
	if _, err := m.Prepare(t.Context(), base); !errors.Is(err, ErrUsage) ||
		!strings.Contains(err.Error(), "applies only to profiles with Java nodes") {
		t.Errorf("without a Java profile: %v", err)
	}
}
