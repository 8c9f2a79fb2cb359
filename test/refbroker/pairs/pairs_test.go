//go:build e2e || java || soak

// Package pairs tests features in pairs: one table runs each kind of message under each
// condition against refbroker. TestWire runs it with rmqbench's own client. TestJava, behind
// the build tag java, runs the same table with Apache RocketMQ's Java client.
//
// A kind (kinds_test.go) is a scenario that asserts what RocketMQ promises for such messages.
// A condition (conditions_test.go) changes the cluster and how clients reach it, and each cell
// proves that its condition was in force. Every cell has a cluster of its own (cell_test.go).
package pairs

import (
	"errors"
	"sync"
	"testing"
	"time"
)

var kinds = []kind{
	{"plain", typeNormal, testPlain},
	{"batch", typeNormal, testBatch},
	{"ordered", typeNormal, testOrdered},
	{"delayed", typeDelay, testDelayed},
	{"timer", typeDelay, testTimer},
	{"transaction", typeTransaction, testTransaction},
	{"retry", typeNormal, testRetry},
	{"pop", typeNormal, testPop},
	{"request", typeNormal, testRequest},
}

var conditions = []condition{
	{name: "acl", acl: true},
	{name: "tls", tls: true},
	{name: "proxy", proxy: true},
	{name: "failover", failover: true},
	{name: "all", acl: true, tls: true, proxy: true, failover: true},
}

// kind is a row of the table.
type kind struct {
	name      string
	topicType string // the attribute message.type, which the proxy enforces
	// test fails the cell if a promise is broken. It returns an error only if the attempt
	// says nothing about the promise, see errInconclusive.
	test func(*cell) error
}

// errInconclusive ends an attempt that lost a race: the master was not killed at the intended point,
// or a message came twice, which is correct if the client's acknowledgement was late. A slow machine
// causes both, so the cell is repeated with a longer delay. A defect fails every attempt.
var errInconclusive = errors.New("inconclusive")

const (
	maxAttempts = 4
	delayFactor = 3

	// timeout bounds every wait. Only a cell that fails reaches it.
	timeout = 2 * time.Minute
)

// runTable runs all cells with a client, at most parallel at a time. Cells mostly wait, so
// t.Parallel, which runs one for each CPU, would be too slow.
func runTable(t *testing.T, client client, firstDelay time.Duration, parallel int) {
	slots := make(chan struct{}, parallel)
	var cells sync.WaitGroup
	for _, k := range kinds {
		for _, cond := range conditions {
			cells.Go(func() {
				slots <- struct{}{}
				defer func() { <-slots }()
				t.Run(k.name+"/"+cond.name, func(t *testing.T) { runCell(t, client, k, cond, firstDelay) })
			})
		}
	}

	cells.Wait()
}

func runCell(t *testing.T, client client, k kind, cond condition, delay time.Duration) {
	for attempt := 1; ; attempt++ {
		c := newCell(t, client, k, cond, delay)
		err := k.test(c)
		if err == nil {
			c.checkCondition()
			return
		}
		if attempt == maxAttempts {
			t.Fatalf("with a delay of %v: %v", delay, err)
		}

		t.Logf("with a delay of %v: %v", delay, err)
		c.stop()
		delay *= delayFactor
	}
}
