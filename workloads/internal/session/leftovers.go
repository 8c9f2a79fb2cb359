package session

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/resources"
)

// A run that is killed cannot delete its topics and groups, and its machine may be gone too. Leftovers must therefore
// be recognizable from the cluster alone. Every name contains the ID of its run, and a run holds a lease from before
// it creates anything until after it has deleted everything. A name whose run holds no lease is a leftover.

// Leftover is what one dead run has left on a cluster.
type Leftover struct {
	Run            string // the run's start time in UTC and a random suffix, such as 20260102T150405-0a1b2c
	Topics, Groups []string
}

// NewRunID returns a resources.Policy.RunID. suffix must be six hexadecimal digits; it tells
// apart runs that start in the same second.
func NewRunID(start time.Time, suffix string) string {
	return start.Format("20060102T150405") + "-" + suffix
}

// ownNames returns a pattern for the names that runs create in a namespace. One of its two capture groups matches the
// run's ID.
func ownNames(namespace string) *regexp.Regexp {
	const (
		id         = `(\d{8}T\d{6}-[0-9a-f]{6})`  // see NewRunID
		ofWorkload = `[\w-]*-` + id + `(?:-\d+)?` // see resources.UniqueName and workloads.TopicNames
	)
	prefix := regexp.QuoteMeta(resources.InNamespace(namespace, "rmqbench-"))
	// Brokers name the retry and dead-letter topics after their group. For POP, brokers also append the topic's name, which
	// may be an application's.
	return regexp.MustCompile(`^(?:%DLQ%)?` + prefix + ofWorkload + `$|^%RETRY%` + prefix + ofWorkload + `(?:[_+].+)?$`)
}

// findLeftovers returns what dead runs have left in a namespace, oldest first.
func findLeftovers(ctx context.Context, inventory driver.Inventory, namespace string) (dead []Leftover, err error) {
	topics, groups, err := inventory.Names(ctx)
	if err != nil {
		return nil, err
	}

	byRun := map[string]Leftover{}
	pattern := ownNames(namespace)
	for i, name := range slices.Concat(topics, groups) {
		match := pattern.FindStringSubmatch(name)
		if match == nil {
			continue
		}

		id := cmp.Or(match[1], match[2])
		leftover := byRun[id]
		leftover.Run = id

		if i < len(topics) {
			leftover.Topics = append(leftover.Topics, name)
		} else {
			leftover.Groups = append(leftover.Groups, name)
		}

		byRun[id] = leftover
	}

	for _, id := range slices.Sorted(maps.Keys(byRun)) {
		dead = append(dead, byRun[id])
	}

	return withoutLeased(ctx, inventory, namespace, dead)
}

// withoutLeased returns the candidates whose run holds no lease.
func withoutLeased(ctx context.Context, inventory driver.Inventory, namespace string, candidates []Leftover) ([]Leftover, error) {
	var dead []Leftover
	for _, candidate := range candidates {
		isLeased, err := inventory.IsLeased(ctx, resources.LeaseName(namespace, candidate.Run))
		if err != nil {
			return nil, err
		}
		if !isLeased {
			dead = append(dead, candidate)
		}
	}
	return dead, nil
}

// holdLease holds the run's lease until release is called.
func holdLease(ctx context.Context, cfg *Config, inventory driver.Inventory, warn func(i18n.Message)) (release func()) {
	name := cfg.resources.For(resources.Lease).Name
	endLease := inventory.HoldLease(ctx, name)

	check, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	// An error keeps `cleanup` from deleting anything too.
	if isLeased, err := inventory.IsLeased(check, name); err == nil && !isLeased {
		warn(i18n.Coded("lease.notHeld", "the run could not join its lease group %s, so `rmqbench cleanup` may delete "+
			"its topics and groups while it is running", name))
	}

	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), inspectTimeout)
		defer cancel()

		if err := endLease(ctx); err != nil {
			cfg.Log.Warn("deleting the group of the run's lease", "error", err)
		}
	}
}

// warnLeftovers returns a warning about the leftovers of other runs, or the zero Message if there are none.
func warnLeftovers(ctx context.Context, cfg *Config, inventory driver.Inventory) i18n.Message {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	dead, err := findLeftovers(ctx, inventory, cfg.Profile.Namespace)
	if err != nil { // the run itself does not need these requests, so the user may lack the permission
		cfg.Log.Warn("searching for the leftovers of other runs", "error", err)
	}

	var names []string
	for _, leftover := range dead {
		// A leftover group alone does not indicate a killed run: Java's broker creates a deleted group again when a
		// pull expires that the run could not release.
		if len(leftover.Topics) > 0 && leftover.Run != cfg.Policy.RunID {
			names = slices.Concat(names, leftover.Topics, leftover.Groups)
		}
	}
	if len(names) == 0 {
		return i18n.None
	}

	return i18n.Coded("cluster.leftovers", "runs that were killed have left topics and groups on the cluster; "+
		"`rmqbench cleanup` with the same cluster deletes them: %s", results.ListNames(names))
}

// DeleteLeftovers deletes what dead runs have left in a namespace, or with dryRun only finds it. It returns the leftovers
// that it has deleted or would delete, even with an error.
func DeleteLeftovers(ctx context.Context, inventory driver.Inventory, namespace string, dryRun bool) ([]Leftover, error) {
	dead, err := findLeftovers(ctx, inventory, namespace)
	if len(dead) == 0 || dryRun {
		return dead, err
	}

	time.Sleep(3 * driver.LeaseInterval) // a live run may be about to renew its lease at a broker that has just started
	if dead, err = withoutLeased(ctx, inventory, namespace, dead); err != nil {
		return nil, err
	}

	for i, leftover := range dead {
		releasePulls(ctx, inventory, leftover)
		err := cmp.Or(deleteAll(ctx, leftover.Topics, inventory.DeleteTopic), deleteAll(ctx, leftover.Groups, inventory.DeleteGroup))
		if err != nil {
			return dead[:i], err
		}
	}

	return dead, nil
}

// releasePulls ends the pulls that brokers hold for a run that has just been killed, except for those that filter. A failure
// is ignored, because most leftovers are too old to have pulls, and a broker that rejects messages can still delete.
func releasePulls(ctx context.Context, inventory driver.Inventory, leftover Leftover) {
	releaser, ok := inventory.(driver.PullReleaser)
	if !ok {
		return
	}

	topics := map[string][]string{}
	for _, topic := range leftover.Topics {
		// A message to a POP retry topic would create a group with that topic's name, and one to a dead-letter topic
		// could raise an alert.
		if !strings.HasPrefix(topic, "%") {
			topics[topic] = nil
		}
	}

	_ = releaser.ReleasePulls(ctx, topics, leftover.Groups)
}

func deleteAll(ctx context.Context, names []string, remove func(context.Context, string) error) error {
	const inFlight = 32
	return driver.ForEach(ctx, len(names), inFlight, func(ctx context.Context, i int) error { return remove(ctx, names[i]) })
}
