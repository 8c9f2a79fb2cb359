package drivers

import (
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/refbroker"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/grpc"
)

// choice is a user's request, as "DRIVER PROFILE KEY=VALUE…", and what the run gets, as "DRIVER PROTOCOL".
type choice struct{ request, want string }

func (c choice) check(t *testing.T, choose func(driver.Spec, *profiles.Profile) (driver.Spec, profiles.Protocol)) {
	t.Helper()

	words := strings.Fields(c.request)
	requested, err := Find(words[0])
	if err != nil {
		t.Fatal(err)
	}

	p, err := profiles.Load(words[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, setting := range words[2:] {
		key, value, _ := strings.Cut(setting, "=")
		if err := p.Set(key, value); err != nil {
			t.Fatal(err)
		}
	}

	spec, protocol := choose(requested, p)
	if got := strings.TrimSpace(spec.Name + " " + string(protocol)); got != c.want {
		t.Errorf("%s: got %s, want %s", c.request, got, c.want)
	}
}

func TestGuess(t *testing.T) {
	t.Parallel()

	for _, c := range []choice{
		{"auto go-single", "client-go remoting"},
		{"auto kafka-single", "kafka"},
		{"auto go-proxy", "client-go remoting"},
		{"wire go-proxy", "wire remoting"},
		{"auto go-proxy protocol=grpc", "wire gRPC"},
		{"auto java-proxy-local", "wire gRPC"},
		{"wire java-proxy-local", "wire gRPC"},
		{"client-java java-proxy-local", "client-java gRPC"},
		{"client-java go-proxy", "client-java remoting"},
		{"auto external endpoint=h:8080", "client-go remoting"},
		{"auto external endpoint=h:8081", "wire gRPC"},
		{"wire external endpoint=h:8080 protocol=gRPC", "wire gRPC"},
		{"client-go external endpoint=h:8081", "client-go remoting"}, // a guess is no reason to refuse a driver
	} {
		c.check(t, Guess)
	}
}

// What responds at an endpoint decides, and not the number of its port.
func TestChoose(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Proxy: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })

	const closed = "127.0.0.1:1"
	for _, c := range []choice{
		{"auto external endpoint=" + cluster.Proxy(), "wire gRPC"},
		{"wire external endpoint=" + cluster.Proxy(), "wire gRPC"},
		{"auto external endpoint=" + cluster.RemotingProxy(), "client-go remoting"},
		{"wire external endpoint=" + cluster.RemotingProxy(), "wire remoting"},
		{"wire external endpoint=" + closed + "," + cluster.NameServer() + "," + cluster.Proxy(), "wire gRPC"},
		{"auto external endpoint=" + closed, "client-go remoting"},
	} {
		c.check(t, func(requested driver.Spec, p *profiles.Profile) (driver.Spec, profiles.Protocol) {
			return Choose(t.Context(), requested, p, wire.Access{})
		})
	}
}

// Generators in other processes make their drivers from the profile alone.
func TestWireSpeaksTheProtocolOfTheProfile(t *testing.T) {
	t.Parallel()

	for _, protocol := range []profiles.Protocol{profiles.Remoting, profiles.GRPC} {
		client, err := wireSpec().New(Options(&profiles.Profile{Protocol: protocol}, wire.Access{}, []string{"127.0.0.1:1"}, nil))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Close() })

		if _, isGRPC := client.(*grpc.Driver); isGRPC != (protocol == profiles.GRPC) {
			t.Errorf("the driver for %s is a %T", protocol, client)
		}
	}
}
