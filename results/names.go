package results

import (
	"strings"
	"time"
)

// Names of the interval logs of a run; the file of each is NAME.hlog. Values
// are microseconds, of all groups together. A line is one interval of the run; its tag,
// if it has one, is the phase that its samples belong to.
const (
	LogSend         = "send"          // latency of acknowledged sends, from the intended time
	LogSendService  = "send-service"  // the same sends, from the actual call
	LogSendError    = "send-error"    // sends that failed, from the intended time
	LogReceive      = "receive"       // intended send time until the consumer's handler
	LogReply        = "reply"         // intended time of a request until its reply
	LogReplyService = "reply-service" // the same requests, from the actual call
	LogDelivery     = "delivery"      // the time that a delayed message was due until the consumer got it
	LogEarly        = "early"         // the consumer's handler until a delayed message would have been due
	LogLateness     = "lateness"      // actual call minus intended time
)

// LogPhases is the log of whole phases, written when a run ends. It has one line for each
// phase, log and group, with the tag of PhaseTag. Its samples belong to the phase of their
// intended time, like those of the summary. A line of any other log has the samples that
// became known within its interval, from any phase.
const LogPhases = "phases"

// PhaseTag returns the tag of a line of LogPhases: "send/checkout/rush", or "send//rush"
// for all groups together.
func PhaseTag(log, group, phase string) string {
	return cleanTag(log + "/" + group + "/" + phase)
}

// IsGenerator reports whether a name in Point.Nodes is that of the generator, or of one of those
// whose runs were merged: "generator 2".
func IsGenerator(node string) bool {
	return node == GeneratorNode || strings.HasPrefix(node, GeneratorNode+" ")
}

// GeneratorNode is the name of the generator in Point.Nodes.
const GeneratorNode = "generator"

// From what moment a latency is counted, and of what.
const (
	FromIntended = "intended" // the time that the schedule had for it
	FromCall     = "call"     // the actual call: the service time
	OfErrors     = "errors"   // failures, from the intended time
)

// Timing is a latency that has a log.
type Timing struct {
	Log, Operation, From string
	Of                   func(*Operation) *Latency
}

// Timings are the latencies that have a log, by operation.
var Timings = []Timing{
	{LogSend, OpSend, FromIntended, func(o *Operation) *Latency { return &o.Latency }},
	{LogSendService, OpSend, FromCall, func(o *Operation) *Latency { return &o.ServiceTime }},
	{LogSendError, OpSend, OfErrors, func(o *Operation) *Latency { return &o.ErrorLatency }},
	{LogReceive, OpReceive, FromIntended, func(o *Operation) *Latency { return &o.Latency }},
	{LogReply, OpReply, FromIntended, func(o *Operation) *Latency { return &o.Latency }},
	{LogReplyService, OpReply, FromCall, func(o *Operation) *Latency { return &o.ServiceTime }},
	{LogDelivery, OpDelivery, FromIntended, func(o *Operation) *Latency { return &o.Latency }},
}

func millis(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond }
