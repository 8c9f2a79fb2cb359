package drivers

import (
	"errors"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/usage"
)

// A Spec names its systems as strings, which the compiler does not check.
func TestDriverSpecs(t *testing.T) {
	t.Parallel()

	for _, d := range builtIn {
		for _, system := range d.Systems {
			p, err := profiles.Load(strings.TrimPrefix(system+"-external", "rocketmq-"))
			if err != nil {
				t.Fatalf("%s: %v", d.Name, err)
			}
			if _, err := Capabilities(d, p); err != nil {
				t.Errorf("%s: %v", d.Name, err)
			}

			hasProtocol := Speaks(d, profiles.Remoting) || Speaks(d, profiles.GRPC)
			if hasAdmin := d.NewAdmin != nil && d.Port != 0; d.New == nil || hasProtocol != p.IsRocketMQ() || hasAdmin == p.IsRocketMQ() {
				t.Errorf("the Spec does not fit %s: %+v", system, d)
			}
		}
	}
}

// The Spec of a caller's own driver is checked before anything calls it.
func TestFindOwnDriver(t *testing.T) {
	t.Parallel()

	for want, change := range map[string]func(*driver.Spec){
		"":                  func(*driver.Spec) {},
		"a name of its own": func(s *driver.Spec) { s.Name = wire.Name },
		"Spec.New":          func(s *driver.Spec) { s.New = nil },
		"Spec.Protocols":    func(s *driver.Spec) { s.Protocols = nil },
		"Spec.NewAdmin":     func(s *driver.Spec) { s.Systems = []string{"kafka"} },
	} {
		own := wire.Spec
		own.Name = "mine"
		change(&own)

		found, err := Find(own.Name, own)
		if want == "" && (err != nil || found.Name != own.Name) {
			t.Errorf("found %q: %v", found.Name, err)
		}
		if want != "" && (!errors.Is(err, usage.Err) || !strings.Contains(err.Error(), want)) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
