package driver

import (
	"errors"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// Capabilities declares which features of the workload language a driver, an Admin or a target supports.
type Capabilities struct {
	// Provider names whose capabilities these are, for error messages: "the driver client-go".
	Provider Text
	// Unsupported returns why a feature is not available and what to do instead, or the zero Text if
	// it is available. A nil function means that all features are.
	Unsupported func(workloads.Feature) Text
	// InClient reports whether the driver provides a feature itself, because the server lacks it. It may be nil.
	InClient func(workloads.Feature) bool
	// HandlesBatches says that a driver calls ConsumerConfig.HandleBatch. Unlike the other features, workloads.BatchHandlers is
	// refused unless the driver declares it, because a driver that does not know the feature would call the wrong handler.
	HandlesBatches bool
	// Crashes says that the consumers of a driver implement Crasher. workloads.ConsumerCrashes is refused without it.
	Crashes bool
	// SingleQueue says that a topic has one queue, whatever the plan says.
	SingleQueue bool
	// SkipsTLSVerification says that the client cannot verify the certificates of servers, nor present one.
	SkipsTLSVerification bool
	// CheckLimits returns an error that states the limit if a value of a plan cannot be applied. It may be nil.
	CheckLimits func(*workloads.Plan) error
	// SideEffects are those of a driver with its options.
	SideEffects SideEffects
}

// SideEffects is what a driver does to the target besides sending and consuming the messages of the
// workload. A run lists it among its resources, so a driver must declare all of it.
type SideEffects struct {
	// TraceTopics has the names on the target of the topics to which the client sends message traces.
	TraceTopics []string
	// SetsRequestMode says that a group in the mode Pop is switched to POP on the brokers, as with
	// `mqadmin setConsumeMode`. The brokers keep that mode after the run.
	SetsRequestMode bool
}

// explainUnsupported is Unsupported, to which it adds the features that a driver has to declare and has not.
func (c Capabilities) explainUnsupported(f workloads.Feature) Text {
	switch {
	case f == workloads.BatchHandlers && !c.HandlesBatches:
		return i18n.Sprintf("it passes messages to the handler one by one; leave out `batch`, " +
			"and set `processing` to the time for one message")
	case f == workloads.ConsumerCrashes && !c.Crashes:
		return i18n.Sprintf("its consumers can only shut down in order; use `members` instead of `crash` or, " +
			"for RocketMQ, the driver wire or client-java")
	case c.Unsupported == nil:
		return i18n.None
	}
	return c.Unsupported(f)
}

// CheckPlan is CheckNeeds for the needs of a plan, followed by the providers' CheckLimits.
func CheckPlan(plan *workloads.Plan, providers ...Capabilities) error {
	err := CheckNeeds(plan.Needs(), providers...)
	for _, p := range providers {
		if err == nil && p.CheckLimits != nil {
			err = p.CheckLimits(plan)
		}
	}
	return err
}

// CheckNeeds compares what a plan needs (workloads.Plan.Needs) with what the providers support. The
// error has one line for each feature that one of them lacks.
func CheckNeeds(needs []workloads.Need, providers ...Capabilities) error {
	var errs []error
	for _, n := range needs {
		for _, p := range providers {
			if p.Unsupported == nil {
				continue
			}
			if why := p.Unsupported(n.Feature); !why.IsZero() {
				errs = append(errs, i18n.Errorf("%s needs %s, which %s does not offer: %s", n.Who, n.Feature, p.Provider, why))
			}
		}
	}

	return errors.Join(errs...)
}

// AdminCapabilities derives capabilities from the optional interfaces that admin implements. admin may be nil.
func AdminCapabilities(admin Admin) Capabilities {
	_, rewinds := admin.(Rewinder)
	return Capabilities{Provider: i18n.Sprintf("the admin client"), Unsupported: func(f workloads.Feature) Text {
		if f == workloads.Rewinds && !rewinds {
			return i18n.Sprintf("it cannot reset consumer offsets; remove the rewind events")
		}
		return i18n.None
	}}
}
