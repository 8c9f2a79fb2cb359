package kafka

import (
	"maps"
	"testing"

	"rmqbench/profiles/target"
)

func TestPromise(t *testing.T) {
	for _, c := range []struct {
		replicas    string
		tuned, want target.Durability
	}{
		{"3", target.Memory, target.Memory}, {"3", target.Fsync, target.Fsync}, {"3", target.Replicated, target.Replicated},
		{"1", target.Replicated, target.Memory},
	} {
		spec := &target.Spec{Kind: target.Java}
		a := New(spec, target.Options{})
		tuning, err := a.Tune(c.tuned)
		broker := map[string]string{replicasKey: c.replicas, minInSyncKey: "2"}
		maps.Copy(broker, tuning.Broker)
		spec.Client = tuning.Client
		if got := a.Promise(broker).Level; got != c.want || err != nil {
			t.Errorf("%s with %s replicas gives %s (%v), want %s", c.tuned, c.replicas, got, err, c.want)
		}
	}
}

func TestCheckKeys(t *testing.T) {
	const log = "KafkaConfig values: \n\tlog.flush.interval.ms = null\n"
	for key, known := range map[string]bool{
		"log.flush.interval.ms": true, "super.users": true, "log.flush.interval": false, "interval.ms": false,
	} {
		if err := checkKeys(map[string]string{key: "1"}, log); (err == nil) != known {
			t.Errorf("%s: %v", key, err)
		}
	}
}
