package sim

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/internal/sim/history"
)

func mustPass(t *testing.T, s Scenario) Result {
	t.Helper()
	result := Run(t, s, nil)
	for _, v := range result.Violations {
		t.Error(v)
	}
	return result
}

func TestSeeds(t *testing.T) {
	for seed := range uint64(5) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { mustPass(t, Draw(seed)) })
	}
}

// Without faults nothing needs an excuse, in any topology.
func TestNoFaults(t *testing.T) {
	missing := map[history.Replication]bool{
		history.Single: true, history.AsyncMaster: true, history.SyncMaster: true, history.Controller: true,
	}
	for seed := uint64(0); len(missing) > 0; seed++ {
		s := Draw(seed)
		if !missing[s.Topology.Replication] {
			continue
		}

		delete(missing, s.Topology.Replication)
		s.Faults = nil
		s.Duration = 8 * time.Second
		if r := mustPass(t, s); r.Protected == 0 || r.Protected != r.Acknowledged || len(r.Excused) > 0 {
			t.Errorf("seed %d: %+v, want acknowledged messages, all protected, and no excuses", seed, r.Report)
		}
	}
}

func TestScenarioSurvivesJSON(t *testing.T) {
	for seed := range uint64(20) {
		var decoded Scenario
		text, err := json.Marshal(Draw(seed))
		if err == nil {
			err = json.Unmarshal(text, &decoded)
		}
		if err != nil || !reflect.DeepEqual(decoded, Draw(seed)) {
			t.Fatalf("seed %d: %v\n%s", seed, err, text)
		}
	}
}

func TestValidate(t *testing.T) {
	for want, edit := range map[string]func(*Scenario){
		"name server": func(s *Scenario) { s.Topology.NameServers = 0 },
		"flushType":   func(s *Scenario) { s.Settings["flushType"] = "1" },
		"fault 2":     func(s *Scenario) { s.Faults[1].Kind = "flood" },
		`"proxy"`:     func(s *Scenario) { s.Faults[0].Target = "proxy" },
	} {
		s := Draw(1)
		edit(&s)
		if s.Validate() == nil || !strings.Contains(s.Validate().Error(), want) {
			t.Errorf("got %v, want an error with %s", s.Validate(), want)
		}
	}
}
