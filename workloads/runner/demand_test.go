package runner

import (
	"testing"
)

func TestWorkloadSaysWhatItNeeds(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		workload, driver string
		cores            int
		isTooMuch        bool
	}{
		{"steady.yaml", DefaultDriver, 2, true},
		{"steady.yaml", DefaultDriver, 16, false},
		{"steady.yaml", "wire", 2, false},
		{"flashsale.yaml", DefaultDriver, 2, false},
	} {
		job, err := Prepare(t.Context(), Options{Workload: c.workload, DryRun: true})
		if err != nil {
			t.Fatal(err)
		}
		if note := describeDemand(job.Plan, c.driver, c.cores); note.IsZero() == c.isTooMuch {
			t.Errorf("%+v: the note is %q", c, note.Text)
		}
	}
}
