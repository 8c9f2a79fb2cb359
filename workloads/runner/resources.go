package runner

import (
	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// Resources are the topics, consumer groups, producer groups and broker settings that a run touches,
// each with its owner and with what the run does to it. The method Describe returns them as text.
type Resources = resources.Set

// Resources returns what a run of the job will touch. It does not ask the target, so it knows only
// the cluster that the user has named. In names, RUNID stands for the ID of the run.
func (j *Job) Resources() Resources {
	policy := j.policy()
	policy.RunID = "RUNID"
	return resources.List(j.Plan, policy)
}

// policy returns the policy of the job's runs, without a RunID. It is derived and not stored, so that
// the job of a Remote's coordinator cannot lack it.
func (j *Job) policy() resources.Policy {
	capabilities, _ := drivers.Capabilities(j.driver, j.Profile) // checkDriver has reported any error
	return session.NewPolicy(j.Plan, j.Profile, capabilities.SideEffects, j.brokers.With(j.Plan))
}

// MissingSafeguards says which safeguards cannot work on the job's target.
func (j *Job) MissingSafeguards() []Message { return session.MissingSafeguards(j.Profile) }

// checkResources refuses a job that would harm the other users of its resources. The engine repeats
// this check, so a job whose protocol is only a guess is refused here only if no protocol would do.
func (j *Job) checkResources() error {
	check := func(policy resources.Policy) error { return resources.List(j.Plan, policy).Check(j.Plan, policy) }
	err := check(j.policy())

	isGuess := (j.Options.DryRun || j.Options.isRemote()) && j.requested.Protocol == ""
	if err == nil || !isGuess {
		return usage.Wrap(err)
	}

	if j.Options.DryRun {
		j.Warnings = append(j.Warnings, i18n.Sprintf("If the endpoint speaks gRPC, the run will be refused: %v", err))
	}
	overRemoting := j.policy()
	overRemoting.GRPC = false
	return usage.Wrap(check(overRemoting))
}
