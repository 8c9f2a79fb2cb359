package runner

import (
	"rmqbench/internal/i18n"
	"rmqbench/workloads"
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
func (j *Job) Resources() Resources { return j.listResources(j.policy()) }

// Resources is Job.Resources for a run on these nodes.
func (*SharedNodes) Resources(j *Job) Resources { return j.listResources(onSharedNodes(j.policy())) }

// onSharedNodes isolates a run from the others that use the same started nodes.
func onSharedNodes(policy resources.Policy) resources.Policy {
	policy.Isolate = policy.Isolate || !policy.External
	return policy
}

func (j *Job) listResources(policy resources.Policy) Resources {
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
func (j *Job) MissingSafeguards() []Message { return session.MissingSafeguards(j.Plan, j.Profile) }

// checkResources refuses a job that would harm the other users of its resources. What only gRPC would
// make harmful is left to the engine, which repeats the check once the endpoint has responded.
func (j *Job) checkResources() error {
	policy := j.policy()
	if err := checkForAnyProtocol(j.Plan, policy); err != nil || !j.Options.DryRun {
		return err
	}

	if err := j.Resources().Check(j.Plan, policy); err != nil {
		j.Warnings = append(j.Warnings, i18n.Sprintf("If the endpoint speaks gRPC, the run will be refused: %v", err))
	}
	return nil
}

// checkForAnyProtocol returns a usage error for what not even the remoting protocol makes safe.
func checkForAnyProtocol(plan *workloads.Plan, policy resources.Policy) error {
	policy.GRPC = false
	return usage.Wrap(resources.List(plan, policy).Check(plan, policy))
}
