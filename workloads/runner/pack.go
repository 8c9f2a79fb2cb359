package runner

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
)

// packedJob is a Job with the contents of its files, for sending to another process. It includes the target's
// credentials. The plan is sent in compiled form, so that nothing depends on the receiver's files or
// environment.
type packedJob struct {
	Plan     *workloads.Plan
	Notes    []i18n.Message       // Notes, Bodies, Records and Traces are missing from the JSON of a plan
	Bodies   [][]byte             // by producer group
	Records  [][]workloads.Record // by producer group
	Traces   [][]time.Duration    // by phase, then by producer group
	Profile  profiles.Profile
	TLSFiles map[string][]byte // by their names in tlsFiles
	Driver   string
	Set      Settings
	Verbose  bool
	Pprof    bool
	Warnings []i18n.Message
}

// pack packs the job with plan, which is the job's own plan or is derived from it.
func (j *Job) pack(plan *workloads.Plan) (p packedJob, err error) {
	p = packedJob{
		Plan:     plan,
		Notes:    plan.Notes,
		Profile:  *j.Profile,
		Warnings: j.Warnings,
		Driver:   j.Options.Driver,
		Set:      j.Options.Set.Redacted(),
		Verbose:  j.Options.Verbose,
		Pprof:    j.Options.Pprof,
	}

	for _, producer := range plan.Producers {
		p.Bodies = append(p.Bodies, producer.Content.Data)
		p.Records = append(p.Records, producer.Content.Records)
	}

	for _, phase := range plan.Phases {
		for _, arrivals := range phase.Arrivals {
			p.Traces = append(p.Traces, arrivals.Times)
		}
	}

	p.TLSFiles = map[string][]byte{}
	for name, path := range tlsFiles(&p.Profile.Access) {
		if p.TLSFiles[name], err = os.ReadFile(*path); err != nil {
			return p, err
		}
	}

	return p, nil
}

// tlsFiles returns the fields of a that name a file.
func tlsFiles(a *profiles.Access) map[string]*string {
	files := map[string]*string{"ca.pem": &a.CA, "cert.pem": &a.Cert, "key.pem": &a.Key}
	maps.DeleteFunc(files, func(_ string, path *string) bool { return *path == "" })
	return files
}

// unpack returns the job, and writes the job's TLS files to dir, which must exist as long as the job runs.
func (p *packedJob) unpack(dir string) (j *Job, err error) {
	p.Plan.Notes = p.Notes

	for i, body := range p.Bodies {
		p.Plan.Producers[i].Content.Data = body
		p.Plan.Producers[i].Content.Records = p.Records[i]
	}

	for _, phase := range p.Plan.Phases {
		for i := range phase.Arrivals {
			phase.Arrivals[i].Times = p.Traces[0]
			p.Traces = p.Traces[1:]
		}
	}

	for name, path := range tlsFiles(&p.Profile.Access) {
		*path = filepath.Join(dir, name)
		if err := os.WriteFile(*path, p.TLSFiles[name], 0o600); err != nil {
			return nil, err
		}
	}

	j = &Job{
		Plan:     p.Plan,
		Profile:  &p.Profile,
		Warnings: p.Warnings,
		Options:  Options{Driver: p.Driver, Set: p.Set, Verbose: p.Verbose, Pprof: p.Pprof, Abort: context.Background()},
	}
	if j.access, err = newAccess(p.Profile.Access); err != nil {
		return nil, err
	}

	j.adminAccess, err = adminAccess(j.Profile)
	return j, err
}
