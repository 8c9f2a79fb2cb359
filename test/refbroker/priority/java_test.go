//go:build java

package priority

import (
	"maps"
	"testing"

	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
)

func TestPrioritiesOnJava(t *testing.T) {
	const version = "5.5.0"
	if why := profiles.VersionLacks(javadist.VersionToRun(version), "priorities"); !why.IsZero() {
		t.Skipf("ROCKETMQ_HOME: %s", why)
	}
	p, err := profiles.Load("java-proxy-local")
	must(t, err)
	p.Java.Version, p.Java.Heap = version, "512m"
	p.Java.Options = []string{"-XX:TieredStopAtLevel=1", "-XX:-UseG1GC", "-XX:+UseSerialGC", "-XX:-AlwaysPreTouch"}
	maps.Copy(p.Settings, map[string]string{ // with their defaults, the timer keeps a CPU busy and a cold broker rejects sends
		"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "120000",
		"timerFlushIntervalMs": "5000", "timerProgressLogIntervalMs": "3600000",
	})
	c, err := p.Start(t.Context(), profiles.Options{Temp: t.TempDir()})
	must(t, err)
	t.Cleanup(func() { must(t, c.Stop(t.Context())) }) // the context has ended, so Java is killed: a clean stop takes half a minute
	testCluster(t, c.NameServers()[0], c.Endpoints(profiles.GRPC)[0])
}
