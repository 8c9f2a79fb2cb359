package results

import (
	"time"

	"rmqbench/internal/i18n"
)

// FeaturesSchema names the format of FeaturesFile, the record of `rmqbench features`.
const (
	FeaturesSchema = "rmqbench.features/v1"
	FeaturesFile   = "features.json"
)

// Features is a table of experiments, with a column for each target.
type Features struct {
	Schema  string          `json:"schema"`
	Tool    Tool            `json:"tool"`
	Started time.Time       `json:"started"`
	Targets []FeatureTarget `json:"targets"`
}

// FeatureTarget has the experiments on one target. All targets have the same experiments, in the same order.
type FeatureTarget struct {
	Profile     string       `json:"profile"`
	Driver      string       `json:"driver"`
	Version     string       `json:"version,omitempty"` // of the target's brokers, if known
	Experiments []Experiment `json:"experiments"`
}

// Support is the outcome of an experiment.
type Support string

// The outcomes. With NotOffered, nothing was sent.
const (
	Works      Support = "works"
	Fails      Support = "fails"
	NotOffered Support = "not offered"
)

// Experiment says whether a target has a feature.
type Experiment struct {
	Feature i18n.Message `json:"feature"`
	Outcome Support      `json:"outcome"`
	// Untestable qualifies NotOffered: this target cannot show the feature, which says nothing about the product.
	Untestable bool         `json:"untestable,omitempty"`
	Acked      int64        `json:"acked"`     // messages
	Delivered  int64        `json:"delivered"` // to all consumers, with repetitions
	Evidence   i18n.Message `json:"evidence"`  // what was seen; for NotOffered, the declared reason
}

// Count returns how many experiments on all targets have an outcome.
func (f *Features) Count(outcome Support) (n int) {
	for _, t := range f.Targets {
		for _, e := range t.Experiments {
			if e.Outcome == outcome {
				n++
			}
		}
	}
	return n
}
