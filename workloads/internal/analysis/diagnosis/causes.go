package diagnosis

import (
	"cmp"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// inquiry is what the evidence says about a symptom. It has a cause only if a measurement speaks for
// that cause and for no other. That nothing excludes a cause is no evidence.
type inquiry struct {
	cause    results.Cause
	evidence i18n.Message
	stages   []results.Stage // all in which the time may have been spent
	where    string          // if the cause is not in the broker that has the symptom
	part     string
}

// newInquiry returns an inquiry without a cause.
func newInquiry(evidence i18n.Message, stages ...results.Stage) *inquiry {
	return &inquiry{cause: results.CauseUnexplained, evidence: evidence, stages: stages}
}

// blame sets the cause, and returns q.
func (q *inquiry) blame(cause results.Cause) *inquiry {
	q.cause = cause
	return q
}

// cite adds evidence, and returns q.
func (q *inquiry) cite(evidence i18n.Message) *inquiry {
	q.evidence = q.evidence.And(evidence)
	return q
}

func (q *inquiry) hasCause() bool { return q.cause != results.CauseUnexplained }

// conclude completes a finding that so far describes only the symptom.
func (q *inquiry) conclude(f results.Finding, on target) results.Finding {
	f.Where = cmp.Or(q.where, f.Where)
	f.Stages = q.stages
	f.Evidence = f.Evidence.And(q.evidence)
	f.Cause = q.cause

	if !q.hasCause() {
		f.NextStep = on.adviseOnStages(q.stages)
		return f
	}

	f.Part = q.part
	f.What = withCause(f.What, q.cause)
	f.NextStep = on.advise(q.cause)
	return f
}

func withCause(symptom i18n.Message, cause results.Cause) i18n.Message {
	if cause == results.CauseUnexplained {
		return symptom
	}
	return i18n.Sprintf("%s, because %s", symptom, describeCause(cause))
}

// describeCause returns a clause that can stand alone, or follow "because".
func describeCause(cause results.Cause) i18n.Message {
	return map[results.Cause]i18n.Message{
		results.CauseNetworkDelay: i18n.Sprintf("the network to it is slow"),
		results.CausePacketLoss:   i18n.Sprintf("the network to it loses packets"),
		results.CauseBandwidth:    i18n.Sprintf("the link to it is full"),
		results.CauseProxy:        i18n.Sprintf("the proxy or the way through it is slow"),
		results.CauseDisk:         i18n.Sprintf("its disk is slow"),
		results.CauseDiskFull:     i18n.Sprintf("its disk is full"),
		results.CauseBrokerCPU:    i18n.Sprintf("its process is short of CPU"),
		results.CausePauses:       i18n.Sprintf("its whole process pauses"),
		results.CauseOpenFiles:    i18n.Sprintf("it can open no more files"),
		results.CauseClock:        i18n.Sprintf("its clock is wrong"),
		results.CauseFailover:     i18n.Sprintf("its master was replaced"),
		results.CauseNoResponse:   i18n.Sprintf("its process is down"),
		results.CauseOtherTraffic: i18n.Sprintf("other clients' traffic overloads it"),
		results.CauseSendThreads:  i18n.Sprintf("its send threads are all busy"),
		results.CausePullThreads:  i18n.Sprintf("its pull threads are all busy"),
		results.CauseReplication:  i18n.Sprintf("its slave confirms slowly or not at all"),
		results.CauseSlaveDown:    i18n.Sprintf("its slave is down"),
		results.CauseDispatch:     i18n.Sprintf("stored messages reach its consume queues late"),
		results.CauseTimers:       i18n.Sprintf("its service for delayed messages is behind"),
		results.CauseUnregistered: i18n.Sprintf("the name server no longer lists it"),
		results.CausePermission:   i18n.Sprintf("a permission is missing"),
		results.CauseSetting:      i18n.Sprintf("one of its settings is unusual"),
		results.CauseRouteChange:  i18n.Sprintf("it no longer has the queues of the clients' route"),
	}[cause]
}
