package layout

import (
	"slices"
	"strings"
	"testing"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/resources"
)

// deliveryTest has one message of a run, which group 0 subscribes to, and a correct delivery of it.
type deliveryTest struct {
	layout   *Layout
	message  driver.Message
	received driver.Received
}

func newDeliveryTest(size float64, change func(*driver.Message)) *deliveryTest {
	one := func(name string) []workloads.Tag { return []workloads.Tag{{Name: name, Weight: 1}} }
	plan := &workloads.Plan{
		Topics: []workloads.Topic{{Name: "orders", Count: 3}, {Name: "other"}},
		Producers: []workloads.Producer{{
			Topic: "orders", Size: workloads.Dist{Kind: workloads.DistFixed, A: size}, Tags: one("paid"),
			Keys:       workloads.Keys{Kind: workloads.KeySequential, Prefix: "a b"},
			Properties: []workloads.Property{{Name: "region", Values: one("cn")}, {Name: "shop", Values: one("x")}},
		}},
		Consumers: []workloads.Consumer{
			{Name: "paid", Topic: "orders", Tags: "paid"}, {Name: "new", Topic: "orders", Tags: "new"}, {Name: "other", Topic: "other"},
		},
	}
	d := &deliveryTest{layout: New(Config{Plan: plan, Policy: resources.Policy{RunID: "run", Namespace: "ns"}, Generators: 1})}

	m := &d.message
	payload.NewBuilder(plan, 0).Fill(m, 0, 1)
	m.Topic = "ns%orders-1"
	m.TopicIndex = 1
	change(m)
	payload.StampMessage(m, d.layout.Run, nil)

	properties := driver.PropertyList(slices.Clone(m.Properties))
	d.received = driver.Received{Topic: m.Topic, Tag: m.Tag, Key: m.Key, Body: m.Body, Priority: m.Priority, Properties: properties}
	d.received.Identity, _ = properties.Lookup(driver.IdentityProperty)
	if m.FIFO {
		d.received.MessageGroup = m.Key
	}
	return d
}

// count delivers the message to a group twice, and returns the kind of violation that both deliveries have, or "".
func (d *deliveryTest) count(t *testing.T, group int) string {
	l := ledger.New(d.layout.LedgerConfig())
	j := ledger.NewJournal(d.layout.LedgerConfig())
	j.RecordSend(&d.message)
	j.RecordResult(&d.message, &driver.Result{}, 0)
	j.RecordDelivery(group, &d.received, 1)
	j.RecordDelivery(group, &d.received, 2)
	if err := l.Import([]*ledger.Entries{j.Take(3, true)}); err != nil {
		t.Fatal(err)
	}

	got, err := l.Interim() // it goes through the ledger's file
	if err != nil {
		t.Fatal(err)
	}
	kinds := map[[3]int64]string{{}: "", {2, 0, 0}: "corrupt", {0, 2, 0}: "misrouted"}
	kind, ok := kinds[[3]int64{got.Corrupt, got.Misrouted, got.Foreign}]
	if !ok {
		t.Fatalf("corrupt %d, misrouted %d, foreign %d", got.Corrupt, got.Misrouted, got.Foreign)
	}
	return kind
}

func TestDeliveryIsComparedWithSend(t *testing.T) {
	t.Parallel()
	plain := func(*driver.Message) {}
	fifo := func(m *driver.Message) { m.FIFO = true }
	urgent := func(m *driver.Message) {
		m.HasPriority = true
		m.Priority = 7
	}
	properties := func(all ...string) func(*driver.Received) {
		return func(r *driver.Received) {
			byName := driver.PropertyMap[string]{}
			for pair := range slices.Chunk(all, 2) {
				byName[pair[0]] = pair[1]
			}
			r.Properties = byName
		}
	}

	for name, c := range map[string]struct {
		send    func(*driver.Message)
		deliver func(*driver.Received)
		want    string
	}{
		"unchanged":          {plain, func(*driver.Received) {}, ""},
		"with its group":     {fifo, func(*driver.Received) {}, ""},
		"with its priority":  {urgent, func(*driver.Received) {}, ""},
		"property added":     {plain, properties("shop", "x", "TRACE", "on", "region", "cn"), ""},
		"keys spaced":        {plain, func(r *driver.Received) { r.Key = strings.ReplaceAll(r.Key, " ", "  ") + " " }, ""},
		"namespace removed":  {plain, func(r *driver.Received) { r.Topic = "orders-1" }, ""},
		"tag changed":        {plain, func(r *driver.Received) { r.Tag = "new" }, "corrupt"},
		"tag removed":        {plain, func(r *driver.Received) { r.Tag = "" }, "corrupt"},
		"keys joined":        {plain, func(r *driver.Received) { r.Key = strings.ReplaceAll(r.Key, " ", "") }, "corrupt"},
		"keys removed":       {plain, func(r *driver.Received) { r.Key = "" }, "corrupt"},
		"property changed":   {plain, properties("region", "us", "shop", "x"), "corrupt"},
		"property removed":   {plain, properties("region", "cn"), "corrupt"},
		"values swapped":     {plain, properties("region", "x", "shop", "cn"), "corrupt"},
		"no properties":      {plain, func(r *driver.Received) { r.Properties = nil }, "corrupt"},
		"priority removed":   {urgent, func(r *driver.Received) { r.Priority = 0 }, "corrupt"},
		"group removed":      {fifo, func(r *driver.Received) { r.MessageGroup = "" }, "corrupt"},
		"group changed":      {fifo, func(r *driver.Received) { r.MessageGroup = "k" }, "corrupt"},
		"topic of its count": {plain, func(r *driver.Received) { r.Topic = "ns%orders-2" }, "misrouted"},
		"another topic":      {plain, func(r *driver.Received) { r.Topic = "ns%other" }, "misrouted"},
		"identity destroyed": {plain, func(r *driver.Received) {
			r.Body[0]++
			r.Identity = strings.TrimPrefix(r.Identity, "5")
		}, "corrupt"},
	} {
		for _, size := range []float64{8, 100} { // the identity is in a property, or in the body
			d := newDeliveryTest(size, c.send)
			c.deliver(&d.received)

			_, err := d.layout.Identify(&d.received)
			intact := err == nil
			if got := d.count(t, 0); got != c.want || intact != (c.want == "") {
				t.Errorf("%s, %v bytes: counted as %q, want %q; intact: %v", name, size, got, c.want, intact)
			}
		}
	}
}

func TestDeliveryIsComparedWithSubscription(t *testing.T) {
	t.Parallel()
	for group, want := range []string{"", "misrouted", "misrouted"} {
		if got := newDeliveryTest(100, func(*driver.Message) {}).count(t, group); got != want {
			t.Errorf("group %d: counted as %q, want %q", group, got, want)
		}
	}
}

func TestAlteredDeadLetterIsCorrupt(t *testing.T) {
	t.Parallel()

	for tag, want := range map[string]int64{"paid": 0, "new": 1} {
		d := newDeliveryTest(100, func(m *driver.Message) {
			m.HasPriority = true
			m.Priority = 7
		})
		r := &d.received
		r.Topic = "%DLQ%paid"
		r.Priority = 0
		r.Tag = tag

		l := ledger.New(d.layout.LedgerConfig())
		l.RecordDeadLetter(0, r)
		l.RecordDeadLetter(0, r)
		if got, _ := l.Counts(); got.Dead != 1 || got.Corrupt != want {
			t.Errorf("tag %s: dead %d, corrupt %d", tag, got.Dead, got.Corrupt)
		}
	}
}

func TestIdentifyDoesNotAllocate(t *testing.T) {
	d := newDeliveryTest(100, func(*driver.Message) {})
	d.received.Properties = driver.PropertyMap[string]{"region": "cn", "shop": "x"}

	var err error
	if n := testing.AllocsPerRun(100, func() { _, err = d.layout.Identify(&d.received) }); n > 0 || err != nil {
		t.Errorf("%v allocations: %v", n, err)
	}
}
