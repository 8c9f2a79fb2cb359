package runner

import (
	"errors"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
)

func TestValidateForOtherSystems(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct{ profile, driver, set, want string }{
		{"kafka-3", "", "durability=replicated", ""},
		{"kafka-3", "", "durability=replicated client.acks=1", "less than replicated"},
		{"rabbitmq-3", "", "durability=replicated client.queueType=classic", "less than replicated"},
		{"rabbitmq-single", "", "producers.producer.priority=9", ""},
		{"go-single", "", "producers.producer.priority=9", "at least 10 queues"},
		{"", "", "producers.producer.priority=9", "at least 10 queues"},
		{"go-single", "wire", "client.serializeType=JSON", ""},
		{"go-single", "wire", "client.serializeType=xml", "want JSON or ROCKETMQ"},
		{"go-single", "wire", "client.acks=1", "the only option"},
		{"go-single", "client-go", "client.serializeType=JSON", "--driver wire"},
		{"external", "kafka", "", "--profile kafka-external"},
		{"go-single", "amqp", "", "--profile artemis-single"},
	} {
		_, _, err := Validate(Options{
			Workload: "quick", Profile: tt.profile, Driver: tt.driver, Set: settingtest.Flags(strings.Fields(tt.set)...),
			NodeSchema: cli.Schema{},
		})
		if (err == nil) != (tt.want == "") || (err != nil && !(errors.Is(err, ErrUsage) && strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

// A Spec names its systems and its protocol as strings, which the compiler does not check.
func TestDriverSpecs(t *testing.T) {
	t.Parallel()

	for _, d := range drivers {
		for _, system := range d.Systems {
			p, err := profiles.Load(strings.TrimPrefix(system+"-external", "rocketmq-"))
			if err != nil {
				t.Fatalf("%s: %v", d.Name, err)
			}
			if _, err := driverCapabilities(d.Name, p); err != nil {
				t.Errorf("%s: %v", d.Name, err)
			}

			hasProtocol := d.Protocol == string(profiles.Remoting) || d.Protocol == string(profiles.GRPC)
			if hasAdmin := d.NewAdmin != nil && d.Port != 0; d.New == nil || hasProtocol != p.IsRocketMQ() || hasAdmin == p.IsRocketMQ() {
				t.Errorf("the Spec does not fit %s: %+v", system, d)
			}
		}
	}
}
