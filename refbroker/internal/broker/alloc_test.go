//go:build !race

package broker

import (
	"testing"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
)

// TestSQLPullAllocates checks that a SQL pull does not allocate per filtered message.
func TestSQLPullAllocates(t *testing.T) {
	p := startConnected(t, withSQL)
	p.sendNumbers("T", 50)
	p.heartbeat(p.Conn, "c", "g", "CLUSTERING", sqlSub("T", "n > 100 AND x IS NULL", 5))
	f := &meta.SQLFilter{Topic: "T", Data: p.b.tables.Filters.Get("T", "g"), Filters: p.b.tables.Filters}
	var res store.GetResult
	n := testing.AllocsPerRun(100, func() {
		p.b.store.Get(store.GetQuery{Topic: "T", MaxMessages: 32, Filter: f}, &res)
	})

	res.Release()
	if res.Messages != 0 || n > 5 {
		t.Errorf("%d messages, %v allocations for 50 records", res.Messages, n)
	}
}
