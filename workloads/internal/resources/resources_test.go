package resources

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

const besideNeighbor = `
topics: {loadtest: {count: 30}, orders: }
producers: {p: {topic: loadtest}}
consumers: {c: {topic: loadtest}}
watch: {warehouse: {topic: orders}}`

func parse(t *testing.T, text string) *workloads.Plan {
	t.Helper()
	plan, err := language.Parse("w.yaml", []byte(text+"\nphases: {load: {duration: 1s, arrivals: 5/s}}"), nil)
	if err != nil {
		t.Fatal(err)
	}
	return plan
}

func TestEachResourceHasItsOwner(t *testing.T) {
	policy := Policy{RunID: "ID", External: true, Isolate: true, Leases: true}
	policy.SideEffects.TraceTopics = []string{"traces"}

	const want = `The run uses these existing resources:
  topic orders: read offsets
  trace topic traces: send
  consumer group warehouse: read offsets, read retries and dead letters
The run has these resources of its own:
  topic rmqbench-loadtest-ID-0 … rmqbench-loadtest-ID-29: create, send, consume, delete
  producer group rmqbench-producer-p-ID: join
  consumer group rmqbench-c-ID: create, join, delete
  consumer group rmqbench-_lease-ID: create, join, delete`
	if got := i18n.Join(List(parse(t, besideNeighbor), policy).Describe(), "\n").Text; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestCheck(t *testing.T) {
	const (
		transactions = "topics: {orders: }\nproducers: {p: {transaction: {commit: 100%}}}"
		pops         = "consumers: {c: {mode: pop}}"
	)
	java := driver.SideEffects{SetsRequestMode: true}

	for _, c := range []struct {
		workload string
		policy   Policy
		want     string
	}{
		{transactions, Policy{ClientOnly: true}, "<nil>"},
		{transactions, Policy{GRPC: true}, "<nil>"},
		{transactions, Policy{GRPC: true, ClientOnly: true}, "transaction checks"},
		{transactions + "\nwatch: {app: }", Policy{GRPC: true}, "transaction checks"},
		{transactions, Policy{GRPC: true, ClientOnly: true, SharedGroups: []string{"true"}}, "transaction checks"},
		{transactions, Policy{GRPC: true, ClientOnly: true, SharedGroups: []string{"orders"}}, "<nil>"},
		{pops, Policy{SideEffects: java}, "<nil>"},
		{pops, Policy{SideEffects: java, ClientOnly: true, SharedGroups: []string{"c"}}, "request mode"},
	} {
		plan := parse(t, c.workload)
		if err := List(plan, c.policy).Check(plan, c.policy); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q with %+v: got %v, want %s", c.workload, c.policy, err, c.want)
		}
	}
}

func TestLoadStaysInTheNamedCluster(t *testing.T) {
	list := List(parse(t, besideNeighbor), Policy{ClientOnly: true})

	for _, c := range []struct {
		named, loaded, watched string
		isRefused              bool
	}{
		{"Staging", "Staging", "Staging", false},
		{"Staging", "Staging", "Live Staging", false},
		{"", "Live Staging", "Live", false},
		{"Staging", "Live", "Staging", true},
		{"Staging", "Live Staging", "Staging", true},
		{"Staging", "Staging", "Live", true},
	} {
		routes := map[string]string{"loadtest": c.loaded, "orders": c.watched}
		_, err := list.Locate(c.named, func(topic Resource) ([]string, error) {
			return strings.Fields(routes[topic.Name]), nil
		})
		if errors.Is(err, ErrOtherCluster) != c.isRefused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
