package runner

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load"
)

// A run that is killed cannot delete its topics and groups, and its machine may be gone too. Leftovers must therefore
// be recognizable from the cluster alone. Every name contains the ID of its run, and a run holds a lease from before
// it creates anything until after it has deleted everything. A name whose run holds no lease is a leftover.

// Leftover is what one dead run has left on a cluster.
type Leftover struct {
	Run            string // the run's start time in UTC and a random suffix, such as 20260102T150405-0a1b2c
	Topics, Groups []string
}

// leaseName returns the name of a run's lease. The name has the same form as the names of the run's groups, so the
// lease of a dead run is found as a leftover too.
func (j *Job) leaseName(runID string) string {
	return load.OwnName(j.Profile.Namespace, "_lease", runID)
}

// ownNames returns a pattern for the names that runs create in a namespace. Its capture group matches the run's ID.
func ownNames(namespace string) *regexp.Regexp {
	const (
		id         = `(\d{8}T\d{6}-[0-9a-f]{6})`  // see targetRunID
		ofWorkload = `[\w-]*-` + id + `(?:-\d+)?` // see load.OwnName and workloads.TopicNames
	)
	prefix := regexp.QuoteMeta(load.InNamespace(namespace, "rmqbench-"))
	// Brokers name the retry and dead-letter topics after their group. For POP, brokers also append the topic's name.
	return regexp.MustCompile(`^(?:%RETRY%|%DLQ%)?` + prefix + ofWorkload + `(?:[_+]` + prefix + `.+)?$`)
}

// findLeftovers returns what dead runs have left in the profile's namespace, oldest first.
func (j *Job) findLeftovers(ctx context.Context, inventory driver.Inventory) (dead []Leftover, err error) {
	topics, groups, err := inventory.Names(ctx)
	if err != nil {
		return nil, err
	}

	byRun := map[string]Leftover{}
	pattern := ownNames(j.Profile.Namespace)
	for i, name := range slices.Concat(topics, groups) {
		match := pattern.FindStringSubmatch(name)
		if match == nil {
			continue
		}

		id := match[1]
		l := byRun[id]
		l.Run = id

		if i < len(topics) {
			l.Topics = append(l.Topics, name)
		} else {
			l.Groups = append(l.Groups, name)
		}

		byRun[id] = l
	}

	for _, id := range slices.Sorted(maps.Keys(byRun)) {
		dead = append(dead, byRun[id])
	}

	return j.withoutLeased(ctx, inventory, dead)
}

// withoutLeased returns the candidates whose run holds no lease.
func (j *Job) withoutLeased(ctx context.Context, inventory driver.Inventory, candidates []Leftover) (dead []Leftover, err error) {
	for _, l := range candidates {
		if leased, err := inventory.IsLeased(ctx, j.leaseName(l.Run)); err != nil {
			return nil, err
		} else if !leased {
			dead = append(dead, l)
		}
	}
	return dead, nil
}

// claimNames holds the run's lease on an external target until release is called, and warns of the leftovers of
// other runs.
func (r *run) claimNames(ctx context.Context, admin driver.Admin) (release func()) {
	inventory, ok := admin.(driver.Inventory)
	if !ok || r.Profile.Kind != profiles.External {
		return func() {}
	}

	endLease := inventory.HoldLease(ctx, r.leaseName(r.targetRunID()))
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	dead, err := r.findLeftovers(ctx, inventory)
	if err != nil { // the run itself does not need these requests, so the user may lack the permission
		r.log.Warn("searching for the leftovers of other runs", "error", err)
	}

	var names []string
	for _, l := range dead {
		// A leftover group alone does not indicate a killed run: Java's broker creates a deleted group again when the
		// last suspended pull expires.
		if len(l.Topics) > 0 && l.Run != r.targetRunID() {
			names = slices.Concat(names, l.Topics, l.Groups)
		}
	}

	if len(names) > 0 {
		r.warn(i18n.Coded("cluster.leftovers", "runs that were killed have left topics and groups on the cluster; "+
			"`rmqbench cleanup` with the same target deletes them: %s", results.ListNames(names)))
	}

	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
		defer cancel()
		if err := endLease(ctx); err != nil {
			r.log.Warn("deleting the group of the run's lease", "error", err)
		}
	}
}

// Cleanup deletes the topics and groups that dead runs have left on the external RocketMQ cluster that o.Profile and
// o.Set describe. The topics and groups of live runs are kept, on whichever machine these runs execute. With o.DryRun
// it deletes nothing. It returns the leftovers that it has deleted (or would delete), even with an error. Errors in
// the input wrap ErrUsage.
func Cleanup(ctx context.Context, o Options) (done []Leftover, err error) {
	j, admin, err := connectAdmin(o, errNothingToClean)
	if err != nil {
		return nil, err
	}
	defer func() { _ = admin.Close() }()

	if j.Profile.ClientOnly() {
		return nil, errNothingToClean
	}

	done, err = j.deleteLeftovers(ctx, admin)
	if err = explainAuthError(err, j.Profile); isSetupProblem(err) {
		err = UsageError(err)
	}
	return done, err
}

var errNothingToClean = usagef(
	"cleanup needs a running RocketMQ cluster and admin rights: add --namesrv HOST:PORT, and omit provision=false")

func (j *Job) deleteLeftovers(ctx context.Context, inventory driver.Inventory) ([]Leftover, error) {
	dead, err := j.findLeftovers(ctx, inventory)
	if len(dead) == 0 || j.Options.DryRun {
		return dead, err
	}

	time.Sleep(3 * driver.LeaseInterval) // a live run may be about to renew its lease at a broker that has just started
	if dead, err = j.withoutLeased(ctx, inventory, dead); err != nil {
		return nil, err
	}

	for i, l := range dead {
		if err := cmp.Or(deleteAll(ctx, l.Topics, inventory.DeleteTopic), deleteAll(ctx, l.Groups, inventory.DeleteGroup)); err != nil {
			return dead[:i], err
		}
	}

	return dead, nil
}

func deleteAll(ctx context.Context, names []string, remove func(context.Context, string) error) error {
	const inFlight = 32
	return driver.ForEach(ctx, len(names), inFlight, func(ctx context.Context, i int) error { return remove(ctx, names[i]) })
}
