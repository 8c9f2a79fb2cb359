// Package features finds out by experiment what a messaging system can do. Each experiment is written once, against the
// interfaces of package driver, and has a topic and a group of its own, which it deletes afterwards.
//
// Only "works" and "fails" are observations. "Not offered" repeats what the driver or the profile declares, and so does
// the claim that the server, not the client, has filtered or redelivered a message.
package features

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Target is a running system.
type Target struct {
	Driver       driver.Driver
	Tracer       driver.Driver // one that obeys ProducerConfig.TraceTopic; nil if there is none
	Admin        driver.Provisioner
	Capabilities []driver.Capabilities // of the driver, the Admin and the servers
	Prefix       string                // of the names of topics and groups; no others have it
	Proxied      bool                  // topics need a message type

	// Kill sends SIGKILL to nodes, given by name or role. restart returns when they serve again. Kill is nil if the
	// nodes are not ours.
	Kill    func(ctx context.Context, nodes ...string) (restart func() error, err error)
	Brokers map[string]string // their addresses by name
	Elects  bool              // a replica takes over from a master
}

// Run makes all experiments, one after the other, and calls note before each. A feature that fails is not an error. The
// error says which topics and groups could not be deleted or, with a nil result, that ctx ended or access was denied.
func Run(ctx context.Context, target *Target, note func(i18n.Message)) (done []results.Experiment, leftovers error) {
	for i, e := range experiments {
		result := results.Experiment{Feature: e.name, Outcome: results.NotOffered}
		t := &trial{Target: target, ctx: ctx, name: fmt.Sprintf("%s-%d", target.Prefix, i)}
		t.feature, result.Evidence = target.choose(e.needs)
		if !result.Evidence.IsZero() {
			done = append(done, result)
			continue
		}

		note(i18n.Sprintf("Testing %s …", e.name))
		evidence := e.run(t)
		leftovers = errors.Join(leftovers, t.cleanUp(context.WithoutCancel(ctx)))
		switch err := t.err; {
		case ctx.Err() != nil:
			return nil, errors.Join(i18n.Errorf("%s: interrupted: %w", e.name, context.Cause(ctx)), leftovers)
		case errors.Is(err, driver.ErrUnauthenticated), errors.Is(err, driver.ErrForbidden):
			return nil, errors.Join(err, leftovers)
		case errors.Is(err, errUntestable):
			result.Untestable = true
		case err != nil:
			result.Outcome = results.Fails
			evidence = i18n.MessageOf(err)
		default:
			result.Outcome = results.Works
		}

		result.Evidence = evidence
		result.Acked = t.acked
		result.Delivered = t.delivered.Load()
		done = append(done, result)
	}

	return done, leftovers
}

// errUntestable is returned by an experiment together with the reason why the target cannot show its feature.
var errUntestable = i18n.Errorf("the target cannot show the feature")

// choose returns the first of some alternatives that the server offers, or else why it lacks the last one.
func (t *Target) choose(alternatives []workloads.Feature) (_ workloads.Feature, why i18n.Message) {
	for _, f := range alternatives {
		lacks := func(c driver.Capabilities) bool {
			if c.InClient != nil && c.InClient(f) {
				why = i18n.Sprintf("%s does this in the client, not in the server", c.Provider)
				return true
			}
			if c.Unsupported != nil {
				why = c.Unsupported(f)
			}
			return c.Unsupported != nil && !why.IsZero()
		}
		if !slices.ContainsFunc(t.Capabilities, lacks) {
			return f, i18n.None
		}
	}

	return "", why
}
