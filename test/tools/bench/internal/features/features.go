// Package features finds out by experiment what a messaging system can do, for the table in docs/brokers.md. Each
// experiment is written once, against the interfaces of package driver, and has a topic and a group of its own. The
// experiments run one after the other, on a cluster that is started for them and discarded afterwards.
//
// Only "works" and "fails" are observations. "Not offered" repeats what the driver or the profile declares, and so does
// the claim that the server, not the client, has filtered or redelivered a message.
package features

import (
	"context"
	"errors"
	"fmt"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Result has the experiments on one profile. All results have the same experiments, in the same order.
type Result struct {
	Profile     string       `json:"profile"`
	Driver      string       `json:"driver"`
	Version     string       `json:"version,omitempty"` // of the brokers, if known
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
	Feature string  `json:"feature"`
	Outcome Support `json:"outcome"`
	// Untestable qualifies NotOffered: this target cannot show the feature, which says nothing about the product.
	Untestable bool   `json:"untestable,omitempty"`
	Acked      int64  `json:"acked"`     // messages
	Delivered  int64  `json:"delivered"` // to all consumers, with repetitions
	Evidence   string `json:"evidence"`  // what was seen; for NotOffered, the declared reason
}

// Cell returns the outcome in a few words, for a table.
func (e Experiment) Cell() string {
	switch {
	case e.Outcome == Works:
		return "✓ works"
	case e.Outcome == Fails:
		return "✗ fails"
	case e.Untestable:
		return "not offered here"
	}

	return "not offered"
}

// target is a running system.
type target struct {
	driver       driver.Driver
	tracer       driver.Driver // one that obeys ProducerConfig.TraceTopic; nil if there is none
	admin        driver.Provisioner
	capabilities []driver.Capabilities // of the driver, the admin client and the servers
	proxied      bool                  // topics need a message type

	// killNodes sends SIGKILL to nodes, given by name or role. restart returns when they serve again.
	killNodes func(ctx context.Context, nodes ...string) (restart func() error, err error)
	brokers   map[string]string // their addresses by name
	elects    bool              // a replica takes over from a master
}

// errUntestable is returned by an experiment together with the reason why the target cannot show its feature.
var errUntestable = errors.New("the target cannot show the feature")

// runExperiments runs all experiments. A feature that fails is not an error; only the end of ctx is.
func runExperiments(ctx context.Context, target *target) (done []Experiment, err error) {
	for i, e := range experiments {
		feature, whyNot := target.chooseFeature(e.needs)
		if whyNot != "" {
			done = append(done, Experiment{Feature: e.name, Outcome: NotOffered, Evidence: whyNot})
			continue
		}

		t := &trial{target: target, ctx: ctx, name: fmt.Sprintf("features-%d", i), feature: feature}
		evidence := e.run(t)
		t.closeClients(context.WithoutCancel(ctx))
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%s: interrupted: %w", e.name, context.Cause(ctx))
		}

		result := Experiment{Feature: e.name, Outcome: Works, Acked: t.acked, Delivered: t.delivered.Load(), Evidence: evidence}
		switch {
		case errors.Is(t.err, errUntestable):
			result.Outcome = NotOffered
			result.Untestable = true
		case t.err != nil:
			result.Outcome = Fails
			result.Evidence = t.err.Error()
		}

		done = append(done, result)
	}

	return done, nil
}

// chooseFeature returns the first of some alternatives that the server offers, or else why it lacks the last one.
func (t *target) chooseFeature(alternatives []workloads.Feature) (_ workloads.Feature, whyNot string) {
	for _, f := range alternatives {
		if whyNot = t.explainLack(f); whyNot == "" {
			return f, ""
		}
	}
	return "", whyNot
}

// explainLack returns why the server does not offer f, or "" if it does.
func (t *target) explainLack(f workloads.Feature) string {
	for _, c := range t.capabilities {
		if c.InClient != nil && c.InClient(f) {
			return c.Provider.Text + " does this in the client, not in the server"
		}
		if c.Unsupported != nil && !c.Unsupported(f).IsZero() {
			return c.Unsupported(f).Text
		}
	}

	return ""
}
