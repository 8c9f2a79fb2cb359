package report

import (
	"fmt"
	"testing"

	"rmqbench/report/reporttest"
)

// runs returns the synthetic runs that every format is tested with.
func runs() map[string]reporttest.Spec {
	onePhase := reporttest.Healthy()
	onePhase.Phases = []reporttest.Phase{{Name: "only", Seconds: 12, From: 150, To: 150}}
	onePhase.Groups = nil
	killed := reporttest.Healthy()
	killed.DieAt = 22
	silent := reporttest.Healthy()
	silent.Phases = []reporttest.Phase{{Name: "nothing", Seconds: 5}}
	atOnce := reporttest.Healthy()
	atOnce.DieAt = 1
	atOnce.Phases = nil
	huge := reporttest.Healthy()
	huge.LagFactor = 1_000_000_000

	manyPhases := reporttest.Healthy()
	manyPhases.Phases = nil
	for i := range 30 {
		manyPhases.Phases = append(manyPhases.Phases,
			reporttest.Phase{Name: fmt.Sprintf("step number %d", i+1), Seconds: 2, From: float64(20 * (i + 1)), To: float64(20 * (i + 1))})
	}

	return map[string]reporttest.Spec{
		"healthy": reporttest.Healthy(), "stalled": reporttest.Stalled(), "killed": killed, "one phase": onePhase, "silent": silent,
		"eventful": eventful(), "nothing": atOnce, "huge lag": huge, "hostile": reporttest.Hostile(), "many phases": manyPhases,
	}
}

func TestMain(m *testing.M) { reporttest.Main(m) }
