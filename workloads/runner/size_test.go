package runner

import (
	"errors"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/language"
)

// Sends above a broker's maxMessageSize or above a frame are refused before the load.
func TestOversizedSends(t *testing.T) {
	t.Parallel()

	p, err := profiles.Load(profiles.DefaultName)
	if err != nil {
		t.Fatal(err)
	}

	nodes := []results.Node{{Name: "broker-a", Role: profiles.RoleBroker, Settings: map[string]string{"maxMessageSize": "4194304"}}}
	for producer, want := range map[string]string{
		"size: 4MiB": "", "size: {median: 1KiB}": "", "size: 20MiB, content: zero, compression: zstd": "",
		"size: 5MiB":                    "--set broker.maxMessageSize=",
		"size: 5MiB, compression: zlib": "maxMessageSize of broker-a is 4194304",
		"size: 1MiB, batch: 5":          "sends 5242880 bytes",
		"size: {from: 1B, to: 16MiB}":   "frameMaxLength",
	} {
		plan, err := language.Parse("x.yaml", []byte("producers: {p: {"+producer+"}}\nphases: {a: {messages: 5, arrivals: max}}"), nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = checkCompatible(plan, p, ""); err == nil {
			_, err = inforce.Cluster{Profile: p, Nodes: nodes}.Verify(plan)
		}
		if (err != nil) != (want != "") || (err != nil && (!errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), want))) {
			t.Errorf("%s: %v, want %q", producer, err, want)
		}
	}
}
