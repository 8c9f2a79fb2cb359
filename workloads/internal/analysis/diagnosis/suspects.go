package diagnosis

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// maxCandidates is the number of causes that a finding names if it cannot decide.
const maxCandidates = 3

// fit is how well a cause fits the evidence. A cause that the evidence excludes is no suspect at all.
type fit int

const (
	possible fit = iota // nothing speaks for it, or against it
	likely              // something speaks for it, which other causes would give too
	certain             // no other cause would give this evidence
)

type suspect struct {
	cause results.Cause
	fit   fit
}

// inquiry is what the evidence says about the cause of a symptom.
type inquiry struct {
	suspects []suspect // of equal fits, the more common cause comes first
	evidence i18n.Message
	stages   []results.Stage
	where    string // if the cause is not in the broker that has the symptom
	part     string
}

// newInquiry returns an inquiry without suspects.
func newInquiry(evidence i18n.Message, stages ...results.Stage) *inquiry {
	return &inquiry{evidence: evidence, stages: stages}
}

// suspect adds causes that are no suspects yet, and returns q.
func (q *inquiry) suspect(fit fit, causes ...results.Cause) *inquiry {
	for _, cause := range causes {
		if !q.hasSuspect(cause) {
			q.suspects = append(q.suspects, suspect{cause: cause, fit: fit})
		}
	}
	return q
}

// cite adds evidence, and returns q.
func (q *inquiry) cite(evidence i18n.Message) *inquiry {
	q.evidence = q.evidence.And(evidence)
	return q
}

func (q *inquiry) hasSuspect(causes ...results.Cause) bool {
	return slices.ContainsFunc(q.suspects, func(s suspect) bool { return slices.Contains(causes, s.cause) })
}

func (q *inquiry) isDecided() bool {
	return slices.ContainsFunc(q.suspects, func(s suspect) bool { return s.fit == certain })
}

// reopen puts a further cause first, because it may be behind the others. These are then no longer certain.
func (q *inquiry) reopen(fit fit, cause results.Cause) *inquiry {
	others := q.suspects
	q.suspects = []suspect{{cause: cause, fit: fit}}
	for _, other := range others {
		q.suspect(min(other.fit, likely), other.cause)
	}
	return q
}

// ranked returns the one certain cause, or else the candidates.
func (q *inquiry) ranked() (causes []results.Cause) {
	ranked := slices.Clone(q.suspects)
	slices.SortStableFunc(ranked, func(a, b suspect) int { return cmp.Compare(b.fit, a.fit) })

	for _, s := range ranked[:min(len(ranked), maxCandidates)] {
		causes = append(causes, s.cause)
	}
	if q.isDecided() {
		return causes[:1]
	}
	return causes
}

// conclude completes a finding that so far describes only the symptom.
func (q *inquiry) conclude(f results.Finding) results.Finding {
	f.Where = cmp.Or(q.where, f.Where)
	f.Stages = q.stages
	f.Evidence = f.Evidence.And(q.evidence)
	f.Cause = results.CauseUnexplained

	switch causes := q.ranked(); {
	case q.isDecided():
		text := describeCause(causes[0])
		f.Cause = causes[0]
		f.Part = q.part
		f.What = i18n.Sprintf("%s, because %s", f.What, text.statement)
		f.NextStep = text.advice
	case len(causes) > 0:
		f.Candidates = causes
		f.What = i18n.Sprintf("%s; the cause may be %s", f.What, listCandidates(causes))
		f.NextStep = adviseOnCandidates(causes)
	default:
		f.What = i18n.Sprintf("%s, and the evidence does not say why", f.What)
		f.NextStep = i18n.Sprintf("read its broker.log and store.log for that time")
	}
	return f
}

func listCandidates(causes []results.Cause) i18n.Message {
	first := describeCause(causes[0]).noun
	switch len(causes) {
	case 1:
		return first
	case 2:
		return i18n.Sprintf("%s or %s", first, describeCause(causes[1]).noun)
	}
	return i18n.Sprintf("%s, %s", first, listCandidates(causes[1:]))
}

// adviseOnCandidates returns the check that tells the most candidates apart, or else the advice for the first.
func adviseOnCandidates(candidates []results.Cause) i18n.Message {
	checks := []struct {
		separates []results.Cause
		advice    i18n.Message
	}{{
		[]results.Cause{results.CauseDisk, results.CauseMemory, results.CauseBrokerCPU, results.CausePauses},
		i18n.Sprintf("run `grep some /proc/pressure/*` on its machine during the trouble, or read these files of its cgroup: they " +
			"show whether it waits for the CPU, the disk or memory. If it waits for none, read its garbage collection log"),
	}, {
		[]results.Cause{results.CauseDisk, results.CauseReplication, results.CauseSlaveDown},
		i18n.Sprintf("run `mqadmin haStatus` during the trouble: if all slaves are there and none is behind, the disk is left"),
	}, {
		[]results.Cause{results.CauseBrokerCPU, results.CauseBandwidth},
		i18n.Sprintf("read /proc/pressure/cpu on its machine during the trouble, or cpu.stat of its cgroup: if it does not wait " +
			"for the CPU, look for a limit on its link"),
	}, {
		[]results.Cause{results.CauseBandwidth, results.CausePacketLoss, results.CauseNetworkDelay},
		i18n.Sprintf("run `sar -n DEV,EDEV 1` on its machine during the trouble: it shows a full link, and dropped packets"),
	}, {
		[]results.Cause{
			results.CauseSendThreads, results.CausePullThreads, results.CauseDispatch, results.CauseDiskFull, results.CauseTimers,
		},
		i18n.Sprintf("run `mqadmin brokerStatus` during the trouble: it shows the queues of its threads, the dispatch and the disk"),
	}}

	advice := describeCause(candidates[0]).advice
	for _, check := range checks {
		separated := slices.DeleteFunc(slices.Clone(candidates), func(c results.Cause) bool {
			return !slices.Contains(check.separates, c)
		})
		if len(separated) >= 2 && separated[0] == candidates[0] {
			return check.advice
		}
	}
	return advice
}

// causeText is how a finding speaks of a cause.
type causeText struct {
	statement i18n.Message // follows "because"
	noun      i18n.Message // in a list of candidates
	advice    i18n.Message // how to confirm the cause, or to remove it
}

func describeCause(cause results.Cause) causeText {
	return map[results.Cause]causeText{
		results.CauseNetworkDelay: {
			i18n.Sprintf("the network to it is slow"), i18n.Sprintf("a slow network"),
			i18n.Sprintf("check the path with mtr; a run from a machine beside the broker would confirm it"),
		},
		results.CausePacketLoss: {
			i18n.Sprintf("the network to it loses packets"), i18n.Sprintf("lost packets or connections"),
			i18n.Sprintf("find the hop that drops them with mtr, and check the interfaces with ip -s link"),
		},
		results.CauseBandwidth: {
			i18n.Sprintf("the link to it is full"), i18n.Sprintf("a full link"),
			i18n.Sprintf("compare `sar -n DEV 1` on its machine with the bandwidth of the link, and look for a traffic limit"),
		},
		results.CauseProxy: {
			i18n.Sprintf("the proxy or the way through it is slow"), i18n.Sprintf("the proxy"),
			i18n.Sprintf("check its CPU, garbage collection and links; the same run with only --namesrv would confirm it"),
		},
		results.CauseDisk: {
			i18n.Sprintf("its disk is slow"), i18n.Sprintf("its disk"),
			i18n.Sprintf("check the disk with iostat -x, and look for a limit on its I/O"),
		},
		results.CauseDiskFull: {
			i18n.Sprintf("its disk is full"), i18n.Sprintf("a full disk"),
			i18n.Sprintf("check its store's file system with df; free space there, or lower fileReservedTime"),
		},
		results.CauseMemory: {
			i18n.Sprintf("it lacks memory"), i18n.Sprintf("a lack of memory"),
			i18n.Sprintf("look for page reclaim and swapping with `sar -B 1`, and check its container's memory limit"),
		},
		results.CauseBrokerCPU: {
			i18n.Sprintf("its process is short of CPU"), i18n.Sprintf("a lack of CPU time"),
			i18n.Sprintf("check its CPU usage, its container's throttling, and the other processes on its machine"),
		},
		results.CausePauses: {
			i18n.Sprintf("its whole process pauses"), i18n.Sprintf("pauses of its process"),
			i18n.Sprintf("look for these pauses in its garbage collection log; if they are not there, its machine or container pauses"),
		},
		results.CauseOpenFiles: {
			i18n.Sprintf("it can open no more files"), i18n.Sprintf("its limit of open files"),
			i18n.Sprintf("look for \"Too many open files\" in its logs, and compare /proc/PID/fd with /proc/PID/limits"),
		},
		results.CauseClock: {
			i18n.Sprintf("its clock is wrong"), i18n.Sprintf("its clock"),
			i18n.Sprintf("check the clocks of its machine and of this one with chronyc tracking"),
		},
		results.CauseFailover: {
			i18n.Sprintf("its master was replaced"), i18n.Sprintf("a failover"),
			i18n.Sprintf("unless you caused the failover, read the logs of the former master and of the controllers"),
		},
		results.CauseNoResponse: {
			i18n.Sprintf("its process is down"), i18n.Sprintf("a process that hangs or is down"),
			i18n.Sprintf("check that its process runs, and read the end of its broker.log and of its garbage collection log"),
		},
		results.CauseOtherTraffic: {
			i18n.Sprintf("other clients' traffic overloads it"), i18n.Sprintf("other clients' traffic"),
			i18n.Sprintf("find the busiest topics and groups with mqadmin statsAll, and run again while they are quiet"),
		},
		results.CauseSendThreads: {
			i18n.Sprintf("its send threads are all busy"), i18n.Sprintf("busy send threads"),
			i18n.Sprintf("see with jstack what its SendMessageThreads do; only if they wait for nothing, add threads or brokers"),
		},
		results.CausePullThreads: {
			i18n.Sprintf("its pull threads are all busy"), i18n.Sprintf("busy pull threads"),
			i18n.Sprintf("see with jstack what its PullMessageThreads do; reads from the disk keep them busy"),
		},
		results.CauseReplication: {
			i18n.Sprintf("its slave confirms slowly or not at all"), i18n.Sprintf("slow replication"),
			i18n.Sprintf("run mqadmin haStatus, and check the slave's disk and its link to the master's haListenPort"),
		},
		results.CauseSlaveDown: {
			i18n.Sprintf("its slave is down"), i18n.Sprintf("a slave that is down"),
			i18n.Sprintf("bring the slave back; mqadmin haStatus shows which slaves follow the master"),
		},
		results.CauseDispatch: {
			i18n.Sprintf("stored messages reach its consume queues late"), i18n.Sprintf("a late dispatch to the consume queues"),
			i18n.Sprintf("watch dispatchBehindBytes with mqadmin brokerStatus, and check the disk of its consume queues and its index"),
		},
		results.CauseTimers: {
			i18n.Sprintf("its service for delayed messages is behind"), i18n.Sprintf("a backlog of delayed messages"),
			i18n.Sprintf("watch timerReadBehind and scheduleMessageOffset with mqadmin brokerStatus"),
		},
		results.CauseUnregistered: {
			i18n.Sprintf("the name server no longer lists it"), i18n.Sprintf("a lost registration"),
			i18n.Sprintf("look for registerBroker in its broker.log, and check its link to the name servers"),
		},
		results.CausePermission: {
			i18n.Sprintf("a permission is missing"), i18n.Sprintf("a missing permission"),
			i18n.Sprintf("check its brokerPermission, the perm of the topic in mqadmin topicRoute, and the account's rights"),
		},
		results.CauseSetting: {
			i18n.Sprintf("one of its settings is unusual"), i18n.Sprintf("one of its settings"),
			i18n.Sprintf("find out why it has this setting, and run again with the usual value"),
		},
		results.CauseRouteChange: {
			i18n.Sprintf("it no longer has the queues of the clients' route"), i18n.Sprintf("a changed route"),
			i18n.Sprintf("compare mqadmin topicRoute with mqadmin topicStatus, and find out who has changed the topic"),
		},
	}[cause]
}
