package judge_test

import (
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

const (
	tooManyErrors = "refuted send.errorRate <= 1%…It counts"
	brokerAIsDown = "refuted outage.unrecovered == 0: 1; broker-a did not serve at the end…It counts"
	targetIsDown  = "refuted outage.unrecovered == 0: 1; the cluster did not serve at the end…It counts"
	brokerAUnseen = "unknown outage.unrecovered == 0: not known whether broker-a served at the end. Advice: let the run go on"

	brokerAMayBeDown = "unknown outage.unrecovered == 0: not known whether broker-a served at the end. Advice: let each fault end"

	twoPhases    = "phases: {calm: {duration: 5s, arrivals: 200/s}, rush: {duration: 5s, arrivals: 200/s}}\n"
	withWarmup   = "phases: {warm-up: {duration: 5s, arrivals: 200/s}, load: {duration: 5s, arrivals: 200/s}}\n"
	consumerOnly = "topics: {orders: }\nproducers:\nphases: {drain: {duration: 10s}}\n"
)

// killA plans a fault of broker-a, which rejects every send meanwhile.
func killA(w *world, from, to int) {
	w.fault(brokerA, from, to)
	stopA(w, from, to)
}

// stopA lets broker-a reject every send, which is an outage.
func stopA(w *world, from, to int) {
	w.reject(brokerA, from, to, 100)
	w.outage(results.Producers, brokerA, from, to)
}

func TestErrors(t *testing.T) {
	tell(t, []story{
		{
			name: "a healthy run",
			want: pass,
			says: lines{"proven send.count > 0", "proven send.errorRate <= 1%: 0…%.", "proven lost == 0", "has unrecovered []"},
		}, {
			name:    "1% of the sends fail",
			happens: func(w *world) { w.reject("", 0, theEnd, 1) },
			want:    pass, omits: "not counting",
		}, {
			name:    "2% of the sends fail",
			happens: func(w *world) { w.reject("", 0, theEnd, 2) },
			want:    fail, says: lines{tooManyErrors},
		}, {
			name:    "nothing gets through",
			happens: func(w *world) { w.reject("", 0, theEnd, 100) },
			want:    fail, says: lines{tooManyErrors, "refuted send.count > 0…It counts"}, omits: "lost == 0",
		}, {
			name: "sends fail in the warm-up", workload: withWarmup,
			happens: func(w *world) { w.reject("", 0, 5, 50) },
			want:    pass,
		}, {
			name: "a looser threshold leaves the default in force", workload: "thresholds: [send.errorRate <= 20%]",
			happens: func(w *world) { w.reject("", 0, theEnd, 10) },
			want:    fail, says: lines{tooManyErrors, "proven send.errorRate <= 20%"},
		}, {
			name:     "the default is loosened for the phase with the errors",
			workload: twoPhases + "thresholds: [{threshold: rush.send.errorRate <= 20%, replacesDefault: true}]",
			happens:  func(w *world) { w.reject("", 5, theEnd, 10) },
			want:     pass,
		}, {
			name:     "the default is loosened for another phase",
			workload: twoPhases + "thresholds: [{threshold: rush.send.errorRate <= 20%, replacesDefault: true}]",
			happens:  func(w *world) { w.reject("", 0, 5, 10) },
			want:     fail, says: lines{tooManyErrors},
		}, {
			name:     "the default is loosened for each broker, and has nothing left to check",
			workload: "thresholds: [{threshold: send@broker-a.errorRate <= 20%, replacesDefault: true}]",
			happens:  func(w *world) { w.brokers = []string{brokerA} },
			want:     pass, omits: "send.errorRate <= 1%",
		}, {
			name: "a stopped broker makes a punctual generator drop messages",
			happens: func(w *world) {
				w.brokers = append(w.brokers, noBroker)
				w.silence("", 2, 7)
				w.change(noBroker, 2, 7, func(b *batch) { b.SendCount = history.SendCount{All: 200, Failed: 200} })
			},
			want: fail, says: lines{tooManyErrors},
		},
	})
}

func TestPlannedFaults(t *testing.T) {
	tell(t, []story{
		{
			name: "the broker recovers two seconds after its fault",
			happens: func(w *world) {
				killA(w, 2, 4)
				stopA(w, 4, 6)
			},
			want: pass, says: lines{"proven send.errorRate <= 1%…not counting the errors during faults (400)"},
		}, {
			name: "the user's own threshold counts the errors of a fault", workload: "thresholds: [send.errorRate <= 5%]",
			happens: func(w *world) { killA(w, 2, 4) },
			want:    fail, says: lines{"refuted send.errorRate <= 5%: 10…It counts"},
		}, {
			name: "the broker never recovers, and further faults overlap",
			happens: func(w *world) {
				killA(w, 1, 4)
				killA(w, 3, 7)
				w.fault(noBroker, 6, 8)
				w.staysDown(brokerA, 1)
			},
			want: fail, says: lines{brokerAIsDown, tooManyErrors},
		}, {
			name: "the other broker has errors during the fault",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.reject(brokerB, 2, 4, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a fault of the name server may affect any broker",
			happens: func(w *world) {
				w.fault(noBroker, 2, 4)
				w.reject("", 2, 4, 50)
			},
			want: pass,
		}, {
			name: "there are errors before the fault",
			happens: func(w *world) {
				w.reject(brokerA, 1, 2, 50)
				killA(w, 2, 4)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "there are errors after the recovery",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.reject(brokerA, 5, 6, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "there are errors long after a fault that caused none",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				w.reject(brokerA, 7, 8, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a few sends succeed after a fault that caused no error, and then there are errors",
			happens: func(w *world) {
				w.perSecond = 10
				w.reject(brokerA, 0, 1, 10)
				w.fault(brokerA, 2, 4)
				w.reject(brokerA, 5, 6, 100)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "the load ends with sends from the time of the fault that time out",
			happens: func(w *world) {
				w.fault(brokerA, 6, 8)
				w.outage(results.Producers, brokerA, 6, 8)
				w.timeOut(brokerA, 8, theEnd, 50)
			},
			want: pass,
		}, {
			name: "the errors of a fault begin only when it is over",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				stopA(w, 4, 6)
			},
			want: pass,
		}, {
			name: "clients with a stale route fail until their next poll",
			happens: func(w *world) {
				w.routeInterval = seconds(2)
				killA(w, 2, 4)
				w.reject(brokerA, 5, 7, 100)
			},
			want: pass,
		}, {
			name: "sends from the time of the fault time out after the recovery",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.timeOut(brokerA, 6, 7, 50)
			},
			want: pass,
		}, {
			name: "sends time out later than the fault can explain",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.timeOut(brokerA, 8, 9, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "the client cannot name the broker of the errors during the fault",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				w.outage(results.Producers, brokerA, 2, 5)
				failWithoutBroker(w, 2, 5)
			},
			want: pass,
		}, {
			name: "errors without a broker come back after the recovery",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				failWithoutBroker(w, 2, 4)
				failWithoutBroker(w, 7, 8)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "the plan leaves the broker down",
			happens: func(w *world) {
				w.fault(brokerA, 5, theEnd)
				w.staysDown(brokerA, 5)
				w.outage(results.Producers, brokerA, 5, theEnd)
			},
			want: pass,
		}, {
			name: "the client keeps a stale route, but a new producer is served",
			happens: func(w *world) {
				killA(w, 2, 4)
				stopA(w, 4, theEnd)
			},
			want: fail, says: lines{tooManyErrors, "proven outage.unrecovered == 0"},
		}, {
			name: "a new producer is served by all but the broker that the plan leaves down",
			happens: func(w *world) {
				killA(w, 2, 4)
				stopA(w, 4, theEnd)
				w.fault(brokerB, 5, theEnd)
				w.staysDown(brokerB, 5)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "errors go on after the fault, but a new producer has none",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.reject(brokerA, 4, theEnd, 30)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "errors go on after the fault, for a new producer too",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.reject(brokerA, 4, theEnd, 30)
				w.probe[brokerA] = history.SendCount{All: 50, Failed: 5}
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "errors go on after the fault, and the run may not probe",
			happens: func(w *world) {
				killA(w, 2, 4)
				w.reject(brokerA, 4, theEnd, 30)
				w.probe = nil
			},
			want: fail, says: lines{tooManyErrors, brokerAUnseen},
		}, {
			name: "a slave takes over, and a third of the sends fail until the old master is back",
			happens: func(w *world) {
				w.fault(brokerA, 1, 9)
				stopA(w, 1, 2)
				w.reject(brokerA, 2, 9, 33)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a third of the sends fail while the disk is slow",
			happens: func(w *world) {
				w.action = "slowDisk"
				w.fault(brokerA, 1, 9)
				w.reject(brokerA, 1, 9, 33)
			},
			want: pass,
		}, {
			name: "the fault could not be injected",
			happens: func(w *world) {
				w.Run.Events = []results.Event{
					{What: "freeze"},
					{What: "kill", Target: brokerA, Failed: true, Result: i18n.Plain("no such node")},
				}
			},
			want: invalid, says: lines{`event "kill" on broker-a…failed: no such node`},
		}, {
			name: "a threshold stops the run before the fault", workload: "thresholds: [{threshold: send.max <= 5ms, abortOnFail: true}]",
			happens: func(w *world) {
				w.slowTarget(0, theEnd, 20*ms)
				w.Run.Events = []results.Event{{What: "kill", AtMillis: 8000, Failed: true, Result: i18n.Plain("the run ended before")}}
			},
			want: fail, says: lines{"refuted send.max <= 5ms…It counts", "the run was stopped"},
		},
	})
}

func failWithoutBroker(w *world, from, to int) {
	w.brokers = []string{brokerA, brokerB, noBroker}
	w.change(noBroker, from, to, func(b *batch) { b.SendCount = history.SendCount{All: 50, Failed: 50} })
}

func nodeDown(from int, to time.Duration) []history.Event {
	return []history.Event{
		{Kind: history.NodeDown, Subject: "broker-a-2", Broker: brokerA, NotBefore: seconds(from), From: seconds(from), To: to},
	}
}

func TestDrills(t *testing.T) {
	outage := func(w *world) {
		w.outage(results.Producers, brokerA, 2, 4)
		w.reject(brokerA, 2, 4, 100)
	}

	tell(t, []story{
		{name: "an outage in a drill", workload: "drill: true", happens: outage, want: pass},
		{name: "the same outage in another run", happens: outage, want: fail, says: lines{tooManyErrors}},
		{
			name: "an outage for consumers excuses no send", workload: "drill: true",
			happens: func(w *world) {
				w.outage(results.Consumers, brokerA, 2, 4)
				w.reject(brokerA, 2, 4, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a stall ends within an interval, whose errors may all be the stall's", workload: "drill: true",
			happens: func(w *world) {
				w.outage(results.Producers, brokerA, 2, 4)
				w.change(brokerA, 3, 4, func(b *batch) { b.errorsAt = 800 * ms })
				w.reject(brokerA, 3, 4, 50)
				w.silence(brokerA, 4, theEnd)
			},
			want: pass,
		}, {
			name: "there are errors long after a stall that caused none", workload: "drill: true",
			happens: func(w *world) {
				w.outage(results.Producers, brokerA, 2, 4)
				w.reject(brokerA, 7, 8, 50)
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "a slave is killed, and stays down", workload: "drill: true",
			happens: func(w *world) { w.events = nodeDown(2, history.Never) },
			want:    fail, says: lines{"broker-a-2 did not serve at the end"},
		}, {
			name: "the name servers notice a frozen master late", workload: "drill: true",
			happens: func(w *world) {
				stopA(w, 1, 7)
				w.events = nodeDown(5, seconds(6))
			},
			want: pass,
		}, {
			name: "the client never finds a master that is back", workload: "drill: true",
			happens: func(w *world) {
				stopA(w, 1, theEnd)
				w.events = nodeDown(1, seconds(3))
			},
			want: fail, says: lines{tooManyErrors},
		}, {
			name: "the outage never ends", workload: "drill: true",
			happens: func(w *world) {
				w.outage(results.Producers, brokerA, 2, theEnd)
				w.staysDown(brokerA, 2)
				w.probe = nil
			},
			want: fail, says: lines{brokerAIsDown},
		},
	})
}

// failingRequests returns the errors of one kind of request, in the seconds from `from` to `to`.
func failingRequests(op history.Op, from, to int, isPermanent bool) []history.ClientError {
	return []history.ClientError{{
		Op: op, Count: 7, Reason: i18n.Plain("NO_PERMISSION"), Permanent: isPermanent, Since: at(from), Last: at(to),
		Until: at(to + 1),
	}}
}

func TestServingAtTheEnd(t *testing.T) {
	const pullErrors = "failed client requests (pull): 7"
	const allowsAnyErrors = "thresholds: [{threshold: send.errorRate <= 100%, replacesDefault: true}]"

	leaveNameServerDown := func(w *world) {
		w.faults = append(w.faults, span{noBroker, 5, theEnd})
		w.probe = map[string]history.SendCount{noBroker: {All: 100, Failed: 100}}
	}

	lastSendFails := func(w *world) {
		w.change(brokerA, 9, theEnd, func(b *batch) { b.SendCount = history.SendCount{All: 1, Failed: 1} })
	}

	tell(t, []story{
		{name: "the last send fails, but a new producer is served", happens: lastSendFails, want: pass},
		{
			name:    "the broker begins to reject after the load",
			happens: func(w *world) { w.staysDown(brokerA, 10) },
			want:    fail, says: lines{brokerAIsDown, "50 of the 100 sends of a new producer failed"},
		}, {
			name:    "the broker rejects half of the sends after the load",
			happens: func(w *world) { w.probe[brokerA] = history.SendCount{All: 50, Failed: 25} },
			want:    fail, says: lines{brokerAIsDown},
		}, {
			name: "one queue rejects the probe",
			happens: func(w *world) {
				w.End.Queues.Failures = []history.QueueFailure{{Topic: "t", Broker: brokerA, Queue: 3, IsProven: true, Error: "busy"}}
			},
			want: fail, says: lines{brokerAIsDown, "queue 3 of topic t on broker-a did not accept", "the first error was: busy"},
		}, {
			name: "one queue does not return the probe",
			happens: func(w *world) {
				w.End.Queues.Failures = []history.QueueFailure{{Topic: "t", Broker: brokerA, Queue: 3, IsProven: true, WasAcked: true}}
			},
			want: fail, says: lines{brokerAIsDown, "queue 3 of topic t on broker-a did not return", "failed the probe"},
			omits: "checked only",
		}, {
			name: "the probe has no time to decide on a queue",
			happens: func(w *world) {
				w.End.Queues.Failures = []history.QueueFailure{{Topic: "t", Broker: brokerA, Queue: 3}}
			},
			want: inconclusive, says: lines{"not known whether broker-a served at the end; queue 3 of topic t", "failed the probe"},
		}, {
			name:    "the probe checks a sample of the queues",
			happens: func(w *world) { w.End.Queues = history.QueueProbe{Served: 512, IsPartial: true} },
			want:    pass, says: lines{"checked only 512 of the queues"},
		}, {
			name:    "a few sends of the probe fail",
			happens: func(w *world) { w.probe[brokerA] = history.SendCount{All: 50, Failed: 3} },
			want:    pass, omits: "new producer",
		}, {
			name: "the plan allows the errors of the probe", workload: allowsAnyErrors,
			happens: func(w *world) { w.probe[brokerA] = history.SendCount{All: 50, Failed: 49} },
			want:    pass,
		}, {
			name: "no plan allows a broker to reject everything", workload: allowsAnyErrors,
			happens: func(w *world) { w.staysDown(brokerA, 10) },
			want:    fail, says: lines{brokerAIsDown},
		}, {
			name:    "half of the probe fails, and the client does not say where",
			happens: func(w *world) { w.probe[noBroker] = history.SendCount{All: 100, Failed: 100} },
			want:    fail, says: lines{targetIsDown},
		}, {
			name: "the probe fails on one of many brokers, and the client does not say where",
			happens: func(w *world) {
				w.probe = map[string]history.SendCount{brokerB: {All: 450}, noBroker: {All: 50, Failed: 50}}
			},
			want: inconclusive, says: lines{brokerAUnseen},
		}, {
			name: "one frozen broker keeps a new producer from starting",
			happens: func(w *world) {
				w.outage(results.Producers, brokerA, 9, theEnd)
				w.probe = map[string]history.SendCount{noBroker: {All: 100, Failed: 100}}
				w.End.ProbeError = "heartbeat timed out"
			},
			want: fail, says: lines{brokerAIsDown, "the last error of a new producer after the load was: heartbeat timed out"},
		}, {
			name: "the plan leaves a slave down, and its master fails after the load",
			happens: func(w *world) {
				w.faults = append(w.faults, span{brokerA, 5, theEnd})
				w.staysDown(brokerA, 10)
				w.End.ProbeError = "timeout"
			},
			want: inconclusive, says: lines{brokerAMayBeDown},
		}, {
			name: "the plan leaves a slave down, and a new producer does not start",
			happens: func(w *world) {
				w.faults = append(w.faults, span{brokerA, 5, theEnd})
				w.probe = map[string]history.SendCount{noBroker: {All: 100, Failed: 100}}
			},
			want: inconclusive, says: lines{brokerAMayBeDown},
		}, {
			name: "the broker stops responding long after a fault of the other, and the run may not probe",
			happens: func(w *world) {
				w.fault(brokerB, 2, 4)
				w.End.Unreachable = true
				w.probe = nil
			},
			want: inconclusive, says: lines{"unknown outage.unrecovered == 0: not known whether broker-a…broker-b served"},
		}, {
			name: "the broker leaves the route, and the run may not probe",
			happens: func(w *world) {
				w.End.Unrouted = []string{brokerA}
				w.probe = nil
			},
			want: inconclusive, says: lines{brokerAUnseen},
		}, {
			name:    "the probe does not reach a broker that has served the load",
			happens: func(w *world) { delete(w.probe, brokerA) },
			want:    pass,
		}, {
			name: "the plan leaves one broker down, and the other fails the probe",
			happens: func(w *world) {
				w.fault(brokerB, 5, theEnd)
				w.probe[brokerA] = history.SendCount{All: 50, Failed: 25}
			},
			want: fail, says: lines{brokerAIsDown},
		}, {
			name: "a fault of the other broker comes after the last send, and the run may not probe",
			happens: func(w *world) {
				w.silence(brokerA, 3, theEnd)
				w.fault(brokerB, 5, 6)
				w.probe = nil
			},
			want: pass,
		}, {
			name: "the driver names no broker, the last send fails, and the run may not probe",
			happens: func(w *world) {
				w.brokers = []string{noBroker}
				w.change(noBroker, 9, theEnd, func(b *batch) { b.SendCount = history.SendCount{All: 1, Failed: 1} })
				w.probe = nil
			},
			want: inconclusive, says: lines{"unknown outage.unrecovered == 0: not known whether the cluster served"},
		}, {
			name:    "the plan leaves the name server down",
			happens: func(w *world) { leaveNameServerDown(w) },
			want:    pass,
		}, {
			name: "the plan leaves the name server down, and a broker has had no send since",
			happens: func(w *world) {
				leaveNameServerDown(w)
				w.silence(brokerA, 5, theEnd)
			},
			want: inconclusive, says: lines{brokerAMayBeDown},
		}, {
			name: "the plan leaves a broker down, and the driver names none",
			happens: func(w *world) {
				w.brokers = []string{noBroker}
				w.fault(brokerA, 5, theEnd)
				w.reject(noBroker, 5, theEnd, 50)
				w.probe = map[string]history.SendCount{noBroker: {All: 100, Failed: 50}}
			},
			want: pass,
		}, {
			name: "one-way sends show nothing, and the run may not probe", workload: "producers: {shop: {oneWay: true}}",
			happens: func(w *world) {
				w.oneWay = true
				w.probe = nil
				w.backlog = 100
			},
			want: inconclusive,
			says: lines{"unknown outage.unrecovered == 0…Advice: add a producer group that waits", "sent one-way"},
		}, {
			name: "the last send succeeds among many that fail, and the run may not probe",
			happens: func(w *world) {
				w.reject(brokerA, 9, theEnd, 10)
				w.probe = nil
			},
			want: inconclusive, says: lines{brokerAUnseen},
		}, {
			name: "there were errors long before the end, and the run may not probe",
			happens: func(w *world) {
				w.reject(brokerA, 2, 3, 15)
				w.probe = nil
			},
			want: pass,
		}, {
			name: "the last send fails after many that succeed, and the run may not probe",
			happens: func(w *world) {
				w.perSecond = 1000
				lastSendFails(w)
				w.probe = nil
			},
			want: inconclusive, says: lines{brokerAUnseen},
		}, {
			name: "the broker has had no send since its fault, and the run may not probe",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				w.silence(brokerA, 3, theEnd)
				w.probe = nil
			},
			want: inconclusive, says: lines{brokerAUnseen},
		},
		{
			name: "the broker fails in the last moment",
			happens: func(w *world) {
				lastSendFails(w)
				w.staysDown(brokerA, 9)
			},
			want: fail, says: lines{brokerAIsDown},
		}, {
			name: "the last send fails, the run may not probe, and no lasting outage is this broker's for producers",
			happens: func(w *world) {
				lastSendFails(w)
				w.probe = nil
				w.outage(results.Producers, brokerA, 2, 3)
				w.outage(results.Producers, brokerB, 2, theEnd)
				w.outage(results.Consumers, brokerA, 2, theEnd)
			},
			want: inconclusive, says: lines{brokerAUnseen}, omits: "has unrecovered",
		}, {
			name: "one node has died, and another is in doubt",
			happens: func(w *world) {
				lastSendFails(w)
				w.probe = nil
				w.End.Down = []string{"namesrv-1"}
			},
			want: fail, says: lines{"namesrv-1 did not serve at the end. It counts", "has unrecovered [namesrv-1]"},
		}, {
			name: "the broker gets no send after its fault",
			happens: func(w *world) {
				w.fault(brokerA, 2, 4)
				w.silence(brokerA, 2, theEnd)
				w.staysDown(brokerA, 2)
			},
			want: fail, says: lines{brokerAIsDown},
		}, {
			name: "a fault that lasts casts no doubt on the other broker",
			happens: func(w *world) {
				w.fault(brokerB, 2, theEnd)
				w.probe = nil
			},
			want: pass,
		}, {
			name: "the broker leaves the route without an error",
			happens: func(w *world) {
				w.End.Unrouted = []string{brokerA}
				delete(w.probe, brokerA)
			},
			want: fail, says: lines{brokerAIsDown},
		}, {
			name: "a broker stops responding during the drain, and the probe does not reach one",
			happens: func(w *world) {
				w.End.Unreachable = true
				delete(w.probe, brokerA)
			},
			want: inconclusive, says: lines{brokerAUnseen},
		}, {
			name: "the driver names no broker, and the target stays down",
			happens: func(w *world) {
				w.brokers = []string{noBroker}
				clear(w.probe)
				w.staysDown(noBroker, 5)
			},
			want: fail, says: lines{targetIsDown, tooManyErrors},
		}, {
			name: "the driver names the broker only of a send that succeeds",
			happens: func(w *world) {
				w.brokers = []string{noBroker}
				w.change(noBroker, 9, theEnd, func(b *batch) { b.SendCount = history.SendCount{All: 1, Failed: 1} })
			},
			want: pass,
		}, {
			name: "consumers wait until the end, and a new reader fails too",
			happens: func(w *world) {
				w.outage(results.Consumers, brokerA, 5, theEnd)
				w.ReadBackErr = i18n.Plain("timeout")
			},
			want: fail,
			says: lines{brokerAIsDown, "unknown disappeared == 0", "the topics could not be read back after the load: timeout"},
		}, {
			name: "the read-back fails, but consumers wait only for the broker that the plan leaves down",
			happens: func(w *world) {
				w.fault(brokerA, 5, theEnd)
				w.outage(results.Consumers, brokerA, 5, theEnd)
				w.outage(results.Consumers, brokerB, 2, 3)
				w.outage(results.Producers, brokerB, 2, theEnd)
				w.ReadBackErr = i18n.Plain("timeout")
			},
			want: pass, says: lines{"the topics could not be read back after the load"},
		}, {
			name: "consumers wait until the end of a run without producers", workload: consumerOnly,
			happens: func(w *world) {
				w.backlog = 100
				w.outage(results.Consumers, brokerA, 5, theEnd)
			},
			want: inconclusive, says: lines{brokerAUnseen, "100 of the 100 messages were not sent by rmqbench"},
		}, {
			name:    "the target rejects the consumers until the end",
			happens: func(w *world) { w.ClientErrors = failingRequests("pull", 3, 10, true) },
			want:    fail, says: lines{targetIsDown, pullErrors},
		}, {
			name: "a broker is down, and so the consumers are rejected",
			happens: func(w *world) {
				w.End.Down = []string{brokerA}
				w.ClientErrors = failingRequests("pull", 3, 10, true)
			},
			want: fail, says: lines{brokerAIsDown, pullErrors},
		}, {
			name:    "the target rejects the consumers for a while",
			happens: func(w *world) { w.ClientErrors = failingRequests("pull", 3, 6, true) },
			want:    pass, says: lines{pullErrors},
		}, {
			name:    "the target rejects the consumers in the last moment",
			happens: func(w *world) { w.ClientErrors = failingRequests("pull", 9, 10, true) },
			want:    pass, says: lines{pullErrors},
		}, {
			name: "a restarted broker does not know the group yet",
			happens: func(w *world) {
				killA(w, 3, 5)
				w.ClientErrors = failingRequests("pull", 5, 10, true)
			},
			want: pass,
		}, {
			name:    "acknowledgements come too late",
			happens: func(w *world) { w.ClientErrors = failingRequests(history.OpAck, 3, 10, true) },
			want:    pass, says: lines{"failed client requests (ack"},
		}, {
			name:    "pulls time out now and then",
			happens: func(w *world) { w.ClientErrors = failingRequests("pull", 3, 10, false) },
			want:    pass,
		}, {
			name:    "rebalancing fails until the end",
			happens: func(w *world) { w.ClientErrors = failingRequests(history.OpMembership, 3, 10, true) },
			want:    pass,
		},
	})
}
