package fleet

import (
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/usage"
)

// Job is what another process needs to send load to a target. The profile includes the target's credentials.
type Job struct {
	Plan    *workloads.Plan
	Profile *profiles.Profile
	Driver  string // the name of a built-in driver
}

// checkJob returns a usage error if n generators cannot share a job.
func checkJob(job Job, n int) error {
	if !drivers.IsBuiltIn(job.Driver) {
		return usage.Errorf("generators in other processes have only the built-in drivers, not %s", job.Driver)
	}

	hasFewSenders := func(a workloads.Arrivals) bool { return a.Concurrency > 0 && a.Concurrency < n }
	for _, phase := range job.Plan.Phases {
		// Every generator needs a share of a phase that ends by count.
		if phase.OpenEnded() && (phase.Messages < int64(n) || slices.ContainsFunc(phase.Arrivals, hasFewSenders)) {
			return usage.Errorf("phase %s has fewer messages or senders than there are generators (%d): use fewer generators",
				phase.Name, n)
		}
	}

	return nil
}

// packedJob is a Job with the contents of its files. The plan is sent in compiled form, so that nothing depends on the
// receiver's files or environment.
type packedJob struct {
	Plan     *workloads.Plan
	Profile  profiles.Profile
	TLSFiles map[string][]byte // by their names in tlsFiles
	Driver   string

	// These are missing from the JSON of a plan.
	Notes     []i18n.Message
	Variables []string
	Bodies    [][]byte             // by producer group
	Records   [][]workloads.Record // by producer group
	Traces    [][]time.Duration    // by phase, then by producer group
}

func (j Job) pack() (p packedJob, err error) {
	plan := j.Plan
	p = packedJob{Plan: plan, Profile: *j.Profile, Driver: j.Driver, Notes: plan.Notes, Variables: plan.Variables}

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
		if p.TLSFiles[name], err = readCertificates(*path); err != nil {
			return p, err
		}
	}

	p.Profile.Access.KeyPEM, err = p.Profile.Access.ReadKey()
	return p, err
}

// readCertificates returns only the certificates of a PEM file, which may also hold a private key.
func readCertificates(path string) (certificates []byte, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			certificates = append(certificates, pem.EncodeToMemory(block)...)
		}
	}
	return certificates, nil
}

// tlsFiles returns the fields of a that name a file of certificates.
func tlsFiles(a *profiles.Access) map[string]*string {
	files := map[string]*string{"ca.pem": &a.CA, "cert.pem": &a.Cert}
	maps.DeleteFunc(files, func(_ string, path *string) bool { return *path == "" })
	return files
}

// unpack returns the job, and writes its certificates to dir, which must exist as long as the job
// runs. The private key stays in memory, because a process that is killed leaves dir behind.
func (p *packedJob) unpack(dir string) (Job, error) {
	p.Plan.Notes = p.Notes
	p.Plan.Variables = p.Variables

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
			return Job{}, err
		}
	}

	return Job{Plan: p.Plan, Profile: &p.Profile, Driver: p.Driver}, nil
}
