// Package othersystem has what the drivers for systems other than RocketMQ share: a connection that fails over between
// addresses, a producer that gives each send one attempt and one deadline, and a pool of handlers.
package othersystem

import (
	"sync/atomic"

	"rmqbench/workloads/driver"
)

// Broker is the name of the one broker group of these systems, in profiles and in results.
const Broker = "broker-a"

// The properties or headers that carry what other systems have no field for.
const (
	TagProperty   = "TAGS" // RocketMQ's name, which SQL filters may use
	KeyProperty   = "KEYS"
	QueueProperty = "RMQBENCH_QUEUE"
)

// Errors implements driver.ErrorReporter. Drivers embed it.
type Errors struct {
	report atomic.Pointer[func(driver.ClientError)]
}

// ReportErrors implements driver.ErrorReporter.
func (e *Errors) ReportErrors(report func(driver.ClientError)) { e.report.Store(&report) }

// Report passes on an error that no caller gets. It ignores nil.
func (e *Errors) Report(op driver.Op, err error) {
	if report := e.report.Load(); report != nil && err != nil {
		(*report)(driver.ClientError{Op: op, Text: err.Error()})
	}
}
