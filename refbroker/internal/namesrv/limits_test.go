package namesrv

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

func TestRouteLimit(t *testing.T) {
	t.Parallel()

	now := time.Unix(1000, 0)
	tb := newRouteTable(func() time.Time { return now })
	register := func(name string, topics ...string) error {
		_, _, err := tb.register(&registration{key: brokerKey{"c", name}, name: name, topics: broker{topics: topics}.table()})
		return err
	}

	many := make([]string, 20_000)
	for i := range many {
		many[i] = "topic-" + strconv.Itoa(i)
	}

	long := strings.Repeat("x", maxRouteBytes/8)
	if err := errors.Join(register("a", many...), register("b", many...)); err != nil {
		t.Fatal(err)
	}
	if measured := tb.measure(); measured != tb.size {
		t.Errorf("reserved %d bytes, measured %d", tb.size, measured)
	}

	for i := range 7 {
		if err := tb.addTopic(long[i:], []protocol.QueueData{{BrokerName: "b"}}); err != nil {
			t.Fatal(err)
		}
	}

	if err := tb.addTopic(long[7:], []protocol.QueueData{{BrokerName: "b"}}); !errors.Is(err, errRouteLimit) {
		t.Errorf("topic beyond the limit: %v", err)
	}
	if err := register("late", long[7:], "T"); !errors.Is(err, errRouteLimit) || tb.groups["late"] != nil {
		t.Errorf("broker beyond the limit: %v", err)
	}

	size := tb.size
	if err := register("a", many...); err != nil || tb.size != size {
		t.Errorf("repeated registration: %d more bytes, %v", tb.size-size, err)
	}

	tb.unregister([]unregistration{{key: brokerKey{"c", "b"}, name: "b"}})
	now = now.Add(time.Second)
	if err := register("late", long[7:], "T"); err != nil {
		t.Errorf("after a broker has left: %v", err)
	}
}

func TestKVAndNameLimits(t *testing.T) {
	t.Parallel()

	g := start(t, nil)
	put := func(key, value string) string {
		return g.call(protocol.CodePutKVConfig, "", "namespace=n", "key="+key, "value="+value).Remark
	}

	g.ns.kv.mu.Lock()
	g.ns.kv.table["n"] = map[string]string{"large": strings.Repeat("x", maxKVBytes)} // as from a file
	g.ns.kv.mu.Unlock()

	if got := put("k", "v"); got != errKVLimit.Error() {
		t.Errorf("new key in a full table: %q", got)
	}
	if got := put("large", "small") + put("k", "v"); got != "" {
		t.Errorf("after shrinking a value: %q", got)
	}
	if resp := g.register(broker{cluster: "c", name: strings.Repeat("x", maxNameBytes+1),
		addr: "a:1"}); resp.Remark != errLongName.Error() {
		t.Errorf("long broker name: %q", resp.Remark)
	}
}
