package runner

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"regexp"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
)

// Shard selects the part of a load that one of several generators produces. The zero value is the whole load.
type Shard struct {
	Index, Of int       // Index counts from 0
	Start     time.Time // when the load begins; zero: as soon as the target is ready. Required if Of > 1.
	RunID     string    // names the run's topics and groups on the target; generated if empty
}

// resolve checks that plan and profile can be sharded, and returns the shard with its defaults filled in.
func (p Shard) resolve(plan *workloads.Plan, profile *profiles.Profile) (Shard, error) {
	p.Of = max(p.Of, 1)
	switch {
	case p.RunID != "" && !runIDPattern.MatchString(p.RunID):
		return p, fmt.Errorf("--run-id %q: want up to 40 letters, digits, - and _", p.RunID)
	case p.Index < 0 || p.Index >= p.Of || p.Of > 1 && p.Start.IsZero():
		return p, fmt.Errorf("shard %d of %d: want an index from 0 to %d, and a common start time", p.Index, p.Of, p.Of-1)
	case p.Of == 1:
		return p, nil
	case profile.Kind != profiles.External:
		return p, fmt.Errorf("shards load one cluster together, but profile %s starts its own: use --profile external", profile.Name)
	}
	for _, n := range plan.Needs() {
		if n.Feature == workloads.Rewinds {
			return p, fmt.Errorf("%s rewinds a group, which each of the %d shards would repeat: remove the rewind, or use one generator", n.Who, p.Of)
		}
	}
	if len(plan.Faults()) > 0 {
		return p, fmt.Errorf("the workload has faults, which each of the %d shards would inject: remove them, or use one generator", p.Of)
	}
	p.RunID = cmp.Or(p.RunID, sharedRunID(plan.SHA256, p.Start, p.Of))
	return p, nil
}

var runIDPattern = regexp.MustCompile(`^[A-Za-z0-9_-]{1,40}$`)

// sharedRunID derives an ID that all shards of a load agree on without communicating.
func sharedRunID(workload string, start time.Time, of int) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d", workload, start.UnixNano(), of))
	return start.UTC().Format("20060102T150405") + "-" + hex.EncodeToString(sum[:6])
}

// record returns the shard as it is stored in the run, or nil for a whole load.
func (p Shard) record() *results.Shard {
	if p.Of < 2 {
		return nil
	}
	host, err := os.Hostname()
	if err != nil {
		host = "" // reports show it as unknown
	}
	return &results.Shard{Index: p.Index, Of: p.Of, Run: p.RunID, Start: p.Start.UTC(), Host: host}
}
