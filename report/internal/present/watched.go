package present

import (
	"slices"
	"strings"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// DescribeWatched returns a line for each watched group of some runs of one workload. The line says what
// kind of consumer the group is, and sums up its retries and dead letters.
func DescribeWatched(l locale.Language, runs ...*results.Run) (lines []string) {
	var described []string
	for _, run := range runs {
		for _, group := range run.Watched {
			if slices.Contains(described, group.Name) {
				continue
			}

			described = append(described, group.Name)
			subject := l.Sprintf("%s (%s)", locale.Clean(group.Name), describeConsumer(l, group.ConsumerStatus))
			lines = append(lines, l.Sprintf("%s: %s", subject, strings.Join(countFailures(l, group.Name, runs), " · ")))
		}
	}
	return lines
}

func describeConsumer(l locale.Language, status results.ConsumerStatus) string {
	kind, isKnown := map[results.ConsumerKind]string{
		results.ConsumerConcurrent: l.Sprintf("concurrent consumer"),
		results.ConsumerOrderly:    l.Sprintf("orderly consumer"),
		results.ConsumerPull:       l.Sprintf("pull consumer"),
		results.ConsumerPOP:        l.Sprintf("POP consumer"),
		results.ConsumerGRPC:       l.Sprintf("gRPC consumer"),
	}[status.Kind]

	switch {
	case !isKnown:
		return l.Sprintf("kind not known")
	case status.Threads == 0:
		return kind
	}
	return l.Sprintf("%s, %d {thread|threads}", kind, status.Threads)
}

func countFailures(l locale.Language, name string, runs []*results.Run) (items []string) {
	sum := func(of func(results.WatchedGroup) *int64) (total int64, isKnown bool) {
		for _, run := range runs {
			n := of(run.WatchedGroup(name))
			if n == nil {
				return 0, false
			}
			total += *n
		}
		return total, true
	}

	hidesFailures := func(run *results.Run) bool { return run.WatchedGroup(name).HidesFailures }
	retries, isKnown := sum(func(g results.WatchedGroup) *int64 { return g.Retries })
	if isKnown && !slices.ContainsFunc(runs, hidesFailures) {
		items = append(items, l.Sprintf("%s {retry|retries}", locale.Count(retries)))
	} else if retries > 0 {
		items = append(items, l.Sprintf("%s {retry|retries}", "≥"+locale.Count(retries)))
	} else {
		items = append(items, l.Sprintf("retries not known"))
	}

	dead, isKnown := sum(func(g results.WatchedGroup) *int64 { return g.DeadLetters })
	own, isOwnKnown := sum(func(g results.WatchedGroup) *int64 { return g.OwnDeadLetters })
	switch {
	case !isKnown:
		items = append(items, l.Sprintf("dead letters not known"))
	case isOwnKnown && own < dead && runs[0].Ledger.Sent > 0:
		items = append(items, l.Sprintf("%s dead {letter|letters}, of which the run sent %s", locale.Count(dead), locale.Count(own)))
	default:
		items = append(items, l.Sprintf("%s dead {letter|letters}", locale.Count(dead)))
	}

	if dropped, _ := sum(func(g results.WatchedGroup) *int64 { return &g.Dropped }); dropped > 0 {
		items = append(items, l.Sprintf("%s dropped after the last retry", locale.Count(dropped)))
	}
	if waiting, _ := sum(func(g results.WatchedGroup) *int64 { return g.Unfinished }); waiting > 0 {
		items = append(items, l.Sprintf("%s waiting for a retry", locale.Count(waiting)))
	}
	return items
}
