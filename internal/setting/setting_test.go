package setting

import "testing"

func TestParseKeepsTheText(t *testing.T) {
	t.Parallel()

	for _, text := range []string{"a=b", "a=b=c", "a=", "a", "=b", ""} {
		if got := Parse(SetFlag, text).String(); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestNames(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		setting           Setting
		key, short, label string
	}{
		{Setting{Scope: Broker, Path: "broker.traceOn", Origin: SetFlag}, "traceOn", "traceOn", "--set broker.traceOn"},
		{Setting{Scope: Proxy, Path: "proxy.x", Origin: VaryFlag}, "x", "proxy.x", "--vary proxy.x"},
		{Setting{Scope: Profile, Path: "profile.java.heap"}, "java.heap", "java.heap", "profile.java.heap"},
		{Setting{Scope: Profile, Path: "namesrv", Origin: "--namesrv"}, "namesrv", "namesrv", "--namesrv"},
		{Setting{Scope: Workload, Path: "broker"}, "broker", "broker", "broker"},
	} {
		if s := tt.setting; s.Key() != tt.key || s.ShortPath() != tt.short || s.Label() != tt.label {
			t.Errorf("%#v: key %q, short path %q, label %q", s, s.Key(), s.ShortPath(), s.Label())
		}
	}
}

// Naming the scope in a path must not reveal what the plain path conceals.
func TestRedacted(t *testing.T) {
	t.Parallel()

	got := List{
		{Scope: Profile, Path: "secretKey", Value: "hush"},
		{Scope: Profile, Path: "profile.secretKey", Value: "hush"},
		{Scope: Profile, Path: "profile.accessKey", Value: "hush"},
		{Scope: Workload, Path: "workload.broker.unheardOf", Value: "hush"},
		{Scope: Client, Path: "client.unheardOf", Value: "hush"},
		{Scope: Workload, Path: "scale", Value: "2"},
	}.Redacted()

	const want = "profile.accessKey=(hidden) workload.broker.unheardOf=(hidden) client.unheardOf=(hidden) scale=2"
	if got.String() != want || len(got.In(Workload)) != 2 {
		t.Errorf("got %#v, want %s", got, want)
	}
}
