package runner

import (
	"errors"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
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
		_, _, err := Validate(t.Context(), Options{
			Workload: "quick", Profile: tt.profile, Driver: tt.driver, Set: settingtest.Flags(strings.Fields(tt.set)...),
			Console: asCommand,
		})
		if (err == nil) != (tt.want == "") || (err != nil && !(errors.Is(err, ErrUsage) && strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
