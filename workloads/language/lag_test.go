package language

import (
	"fmt"
	"strings"
	"testing"
)

const watching = `
topics: {orders: , payments: }
producers: {shop: {topic: orders}}
consumers: {audit: {topic: orders}, caches: {topic: orders, broadcast: true}}
watch: {CID_app: {topic: payments}, billing: {topic: orders}}
phases: {rush: {duration: 10s, arrivals: 100/s}}
`

func TestLagThresholds(t *testing.T) {
	t.Parallel()

	plan, err := Parse("watch.yaml", []byte(watching), nil)
	if err != nil {
		t.Fatal(err)
	}
	if !plan.Consumers[0].FromLast || plan.Watched[0].Topic != "payments" {
		t.Errorf("%+v, %+v", plan.Consumers[0], plan.Watched)
	}

	for text, want := range map[string]string{
		"lag.max <= 5":                   "//lag.max",
		"rush.audit.lag.growth <= 0/s":   "rush/audit/lag.growth",
		"CID_app.lag is bounded":         "/CID_app/lag.growth bounded",
		"rush.lag bounded":               "rush//lag.growth bounded",
		"drain.CID_app.catchUp <= 5s":    "drain/CID_app/catchUp",
		"drain.audit.drainRate >= 5/s":   "drain/audit/drainRate",
		"rush.CID_app.consumeRate > 5/s": "rush/CID_app/consumeRate",
		"CID_app.members.min >= 2":       "/CID_app/members.min",

		"audit.lag <= 5":            "`lag.max`, `lag.growth`",
		"shop.lag.max <= 5":         "applies to a consumer group",
		"adit.lag bounded":          "did you mean `audit`",
		"caches.lag.max <= 5":       "because it broadcasts",
		"audit.members.min >= 2":    "applies to the groups in `watch`",
		"CID_app.receive.p99 <= 1s": "the run only watches `CID_app`",
		"CID_app.lost == 0":         "the run only watches `CID_app`",
		"CID_app.catchUp <= 1s":     "for example `drain.CID_app.catchUp <= …`",
		"drain.audit.lag bounded":   "nothing is sent in phase drain",
		"lag.max <= 5 per 1s":       "is not measured per window",
	} {
		threshold, err := ParseThreshold(plan, text)
		got := threshold.Phase + "/" + threshold.Group + "/" + threshold.Metric + map[bool]string{true: " bounded"}[threshold.Bounded]
		if got != want && !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestWatchErrors(t *testing.T) {
	t.Parallel()

	for want, change := range map[string][2]string{
		"is also one of the run's own consumer groups": {"CID_app", "audit"},
		"a consumer group's name cannot be `a.b`":      {"CID_app", "a.b"},
		"there is no topic `payment`":                  {"topic: payments", "topic: payment"},
		"`from: first` would read all":                 {"broadcast: true", "from: first"},
		"this rewind would read what the application":  {"100/s", "100/s, events: [{rewind: {group: audit, to: first}}]"},
	} {
		_, err := Parse("watch.yaml", []byte(strings.Replace(watching, change[0], change[1], 1)), nil)
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v; want %s", err, want)
		}
	}
}
