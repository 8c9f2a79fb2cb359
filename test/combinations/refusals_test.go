//go:build e2e

package combinations

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// refusal is a combination that rmqbench must refuse before the load. Any other must run.
type refusal struct {
	reason  string
	when    values // values of one dimension are alternatives, and all dimensions must apply
	message string // a regular expression
}

var refusals = []refusal{
	{"gRPC has no one-way sends", grpc | oneWay, "needs one-way sends"},
	{"gRPC has no request and reply", grpc | request, "needs request-reply"},
	{"gRPC has no broadcast", grpc | broadcast, "needs broadcast consumers"},
	{"Java's gRPC client has no batches", clientJavaGRPC | batch, "needs batch"},
	{"client-go has no POP", clientGo | pop, "needs pop consumers"},
	{"client-go has no POP", clientGo | priority, "client-go has none"},
	{"priorities need POP", priority | push | pull | orderly | broadcast, "only POP consumers observe"},
	{"requests need a group that replies", request | noConsumer, "no consumer group replies"},
	{"refbroker reports version 5.3", adminRights | clientOnly | priority, "has no priorities"},
	{"a search needs acknowledgements", capacity | oneWay, "needs acknowledged sends"},
	{"a gRPC endpoint shows no offsets", grpc | endpointOnly | watch, "gRPC does not show them"},
	{"an existing group keeps its request mode", clientJava | noAdminRights | pop, "request mode"},
	{"a step with priorities pops", clientJava | noAdminRights | priority | chain, "request mode"},
	{"faults need admin rights", noAdminRights | freeze, "needs faults"},
	{"a new cluster has no group to watch", startedByRun | watch, "tests an application"},
	{"a new cluster has no service to match", startedByRun | match, "tests an application"},
}

func (r refusal) appliesTo(row values) bool {
	for _, dimension := range dimensions {
		if r.when.has(dimension) && !r.when.has(row&dimension) {
			return false
		}
	}
	return true
}

func refusalsOf(row values) (applying []refusal) {
	for _, r := range refusals {
		if r.appliesTo(row) {
			applying = append(applying, r)
		}
	}
	return applying
}

// Without -all, each refusal is tested with one of its alternatives, unless that needs Java.
func TestRefusals(t *testing.T) {
	runInParallel(t)

	var rows []values
	for _, r := range refusals {
		alternatives := r.when.product()
		if !*all {
			alternatives = alternatives[:1]
		}
		for _, alternative := range alternatives {
			rows = append(rows, simplestRow(alternative))
		}
	}

	if *all {
		// Two refusals together can exclude a pair that neither of them names.
		pairs := pairsMissingFrom(runnableRows())
		logRefusedPairs(t, pairs)
		for _, pair := range pairs {
			rows = append(rows, simplestRow(pair))
		}
	}

	slices.Sort(rows)
	forEachRow(t, slices.Compact(rows), func(t *testing.T, row values) {
		var messages []string
		for _, r := range refusalsOf(row) {
			messages = append(messages, r.message)
		}
		newTrial(t, row).checkRefused(strings.Join(messages, "|"))
	})
}

// Over gRPC, all producers of a topic share its transaction checks. The user has allowed that for
// the topic of the row, and so not for the application's.
func TestGRPCProducerOnTheApplicationsTransactionTopic(t *testing.T) {
	runInParallel(t)

	rows := (grpc | noAdminRights | transaction | noConsumer).product()
	forEachRow(t, rows, func(t *testing.T, row values) {
		tr := newTrial(t, row)
		tr.workload.Topics[transactionTopic] = nil
		second := maps.Clone(tr.workload.Producers[producerGroup])
		second["topic"] = transactionTopic
		tr.workload.Producers["second"] = second
		tr.workload.Phases.Load["arrivals"] = object{producerGroup: "10/s", "second": "10/s"}

		tr.checkRefused("transaction checks")
	})
}

func logRefusedPairs(t *testing.T, pairs []values) {
	byReason := map[string][]values{}
	for _, pair := range pairs {
		reason := refusalsOf(simplestRow(pair))[0].reason
		byReason[reason] = append(byReason[reason], pair)
	}

	t.Logf("%d of %d pairs are refused:", len(pairs), len(pairsMissingFrom(nil)))
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		t.Logf("%3d  %s: %v", len(byReason[reason]), reason, byReason[reason])
	}
}

// checkRefused runs the trial's command, which must give the reason and leave no trace.
func (tr *trial) checkRefused(message string) {
	var before settings
	if tr.cluster != nil {
		before = tr.cluster.readSettings()
	}

	code, output := tr.await(tr.start())
	unwrapped := strings.Join(strings.Fields(output), " ")
	if code != exitUsage || !regexp.MustCompile(message).MatchString(unwrapped) {
		tr.t.Errorf("exit code %d, want %d and the reason %q", code, exitUsage, message)
	}

	if tr.cluster == nil {
		return
	}
	tr.expect("test messages in the commit log", tr.cluster.countLoad(anyTopic), 0)
	if err := tr.cluster.checkUnchanged(before); err != nil {
		tr.t.Error(err)
	}
	tr.checkNoLeftovers()
}
