package runner

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"rmqbench/profiles"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/wire"
)

// packedJob is a Job with the contents of its files, for another process. It includes the target's credentials.
// The plan travels compiled, so that nothing depends on the other side's files or environment.
type packedJob struct {
	Plan     *workloads.Plan
	Notes    []i18n.Message    // this and the next two are what the JSON of a plan leaves out
	Bodies   [][]byte          // by producer group
	Traces   [][]time.Duration // by phase, then by producer group
	Profile  profiles.Profile
	CA       []byte
	Driver   string
	Set      []string
	Verbose  bool
	Pprof    bool
	Warnings []i18n.Message
}

// pack packs the job with a plan: its own, or one that was derived from it.
func (j *Job) pack(plan *workloads.Plan) (p packedJob, err error) {
	p = packedJob{
		Plan: plan, Notes: plan.Notes, Profile: *j.Profile, Warnings: j.Warnings,
		Driver: j.Options.Driver, Set: RedactSets(j.Options.Set), Verbose: j.Options.Verbose, Pprof: j.Options.Pprof,
	}
	for _, producer := range plan.Producers {
		p.Bodies = append(p.Bodies, producer.Content.Data)
	}
	for _, phase := range plan.Phases {
		for _, arrivals := range phase.Arrivals {
			p.Traces = append(p.Traces, arrivals.Times)
		}
	}
	if file := j.Profile.Access.CA; file != "" {
		p.CA, err = os.ReadFile(file)
	}
	return p, err
}

// unpack returns the job, which needs dir for its files as long as it runs.
func (p *packedJob) unpack(dir string) (j *Job, err error) {
	p.Plan.Notes = p.Notes
	for i, body := range p.Bodies {
		p.Plan.Producers[i].Content.Data = body
	}
	for _, phase := range p.Plan.Phases {
		for i := range phase.Arrivals {
			phase.Arrivals[i].Times, p.Traces = p.Traces[0], p.Traces[1:]
		}
	}
	user := &p.Profile.Access
	if user.CA != "" {
		user.CA = filepath.Join(dir, "ca.pem")
		if err := os.WriteFile(user.CA, p.CA, 0o600); err != nil {
			return nil, err
		}
	}
	j = &Job{
		Plan: p.Plan, Profile: &p.Profile, Warnings: p.Warnings,
		Options: Options{Driver: p.Driver, Set: p.Set, Verbose: p.Verbose, Pprof: p.Pprof, Abort: context.Background()},
	}
	if j.access, err = wire.NewAccess(user.AccessKey, user.SecretKey, user.TLS, user.CA); err != nil {
		return nil, err
	}
	j.adminAccess, err = adminAccess(j.Profile)
	return j, err
}
