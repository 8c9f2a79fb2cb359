package judge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// This file decides which losses the brokers' settings permit (definition 7 in docs/concepts/definitions.md).
//
// A broker may acknowledge a write before it is safe. The settings bound how long it stays unsafe, which is its exposure,
// and an event that strikes in this time may truncate the log:
//
//	event                     setting                               exposure
//	power cut of a master     flushDiskType=ASYNC_FLUSH             until the next flush
//	kill of a master          transientStorePoolEnable=true         until the next commit to the page cache
//	election of a new master  it does not need to have every write  until a slave that lags leaves the SyncStateSet
//
// One setting lets a broker discard messages instead: with timerEnableRetryUntilSuccess=false, the timer wheel drops a
// message that the store rejects three times, as it does while its disk is full (Java: TimerDequeuePutMessageService).
//
// Such an event with its setting is a permit. It covers a violation if the ledger has traced that to a write which was
// exposed at the event; see permit.covers. The default checks leave out what a permit covers. Everything else remains a
// defect: an older write that is gone, a message that was due after the event and never reached its topic, a message that
// a group skips at an offset which it had not passed, and any corrupt, early or rolled-back message.

// writeTime is added to each exposure, for the flush or the transfer itself. A broker that needs longer calls itself
// busy (osPageCacheBusyTimeOutMills).
const writeTime = time.Second

// permit allows a broker to lose the writes of a period.
type permit struct {
	broker   string
	event    i18n.Message // "in the power cut at 1:10"
	tradeOff tradeOff
	// discardsTimers says that the log stays whole, and that only the timer messages which are due in the period are lost.
	discardsTimers bool

	from  time.Duration // of the oldest write that may have been unsafe
	at    time.Duration // after which the broker wrote nothing more to the log that was truncated
	until time.Duration // by when the run had heard of those writes, and the broker took new ones
}

// tradeOff is a setting that leaves writes unsafe for a time, and the setting that does not.
type tradeOff struct {
	setting, remedy string
	exposure        time.Duration
}

// covers reports whether the permit explains the violations that were traced to a write.
func (p *permit) covers(w *history.LogWrite, routeInterval time.Duration) bool {
	if !mayBeSame(p.broker, w.Broker) {
		return false
	}
	if p.discardsTimers {
		return w.IsTimer && w.Released.Overlaps(p.from, p.until)
	}
	if w.Stored.Overlaps(p.from, p.until) || w.Released.Overlaps(p.from, p.at) {
		return true
	}

	// Consumers keep their offsets, so they skip the next messages, which get the offsets of those that were truncated. If
	// the offset of a message is not known, its time has to decide: once the clients are back, the queues take as long to
	// grow to their old length as they took before.
	refilled := p.until + routeInterval + p.tradeOff.exposure
	return w.Fate == history.Unlocated && (w.Stored.Overlaps(p.at, refilled) || w.Released.Overlaps(p.at, refilled))
}

// brokerSettings are the settings in force, as a broker has reported them.
type brokerSettings map[string]string

func (s brokerSettings) is(key, value string) bool { return strings.EqualFold(s[key], value) }

// number returns a setting, or RocketMQ's default if the broker has not reported it.
func (s brokerSettings) number(key string, byDefault int64) int64 {
	n, err := strconv.ParseInt(s[key], 10, 64)
	if err != nil {
		return byDefault
	}
	return n
}

// writerDelay returns how long a write may wait for a periodic writer. The writer passes over fewer than its least pages,
// until its thorough interval is over.
func (s brokerSettings) writerDelay(verb string, intervalMillis, thoroughMillis int64) time.Duration {
	millis := s.number(verb+"IntervalCommitLog", intervalMillis)
	if s.number(verb+"CommitLogLeastPages", 4) > 0 {
		millis += s.number(verb+"CommitLogThoroughInterval", thoroughMillis)
	}
	return fromMillis(millis)
}

// tradeOffAt returns what leaves writes unsafe against a fault of the broker's node. ok is false if they are safe.
func (s brokerSettings) tradeOffAt(action faults.Action) (t tradeOff, ok bool) {
	if !s.is("flushDiskType", "ASYNC_FLUSH") {
		return t, false
	}

	t.exposure = writeTime
	usesPool := s.is("transientStorePoolEnable", "true")
	if usesPool {
		t.exposure += s.writerDelay("commit", 200, 200)
	}

	switch {
	case action == faults.PowerCut:
		t.setting = "flushDiskType=ASYNC_FLUSH"
		t.remedy = "SYNC_FLUSH"
		t.exposure += s.writerDelay("flush", 500, 10_000)
	case action == faults.Kill && usesPool:
		t.setting = "transientStorePoolEnable=true"
		t.remedy = "transientStorePoolEnable=false"
	}
	return t, t.setting != ""
}

// replicasOf returns the settings of the nodes of a broker at a time.
func (r *review) replicasOf(broker string, at time.Duration) (all []brokerSettings) {
	for _, node := range r.Run.Nodes {
		if node.Role == "broker" && node.Settings["brokerName"] == broker {
			all = append(all, r.settingsAt(&node, at))
		}
	}
	return all
}

// tradeOffAtElection returns what lets the controllers elect a master that lacks acknowledged writes. ok is false if
// nothing does.
func (r *review) tradeOffAtElection(broker string, at time.Duration) (t tradeOff, ok bool) {
	replicas := r.replicasOf(broker, at)
	if len(replicas) == 0 || !replicas[0].is("enableControllerMode", "true") {
		return t, false
	}

	s := replicas[0]
	t.exposure = writeTime + fromMillis(s.number("haMaxTimeSlaveNotCatchup", 15_000)+s.number("checkSyncStateSetPeriod", 5_000))

	electsAny := func(n results.Node) bool { return brokerSettings(n.Settings).is("enableElectUncleanMaster", "true") }
	switch {
	case s.is("allAckInSyncStateSet", "false") && s.number("inSyncReplicas", 1) < int64(len(replicas)):
		t.setting = "allAckInSyncStateSet=false"
		t.remedy = "allAckInSyncStateSet=true"
	case slices.ContainsFunc(r.Run.Nodes, electsAny):
		t.setting = "enableElectUncleanMaster=true"
		t.remedy = "enableElectUncleanMaster=false"
	}
	return t, t.setting != ""
}

// listPermits returns the permits of the run. Those of faults come first, so that they are named for what an election
// which they caused would also explain.
func (r *review) listPermits() (all []permit) {
	for _, event := range r.judge.events {
		for _, node := range r.Run.Nodes {
			if p, isPermitted := r.permitOfFault(&event, &node); isPermitted {
				all = append(all, p)
			}
			if p, isPermitted := r.permitOfFullDisk(&event, &node); isPermitted {
				all = append(all, p)
			}
		}
	}

	for _, event := range r.Run.Events {
		if t, isPermitted := r.tradeOffAtElection(event.Target, fromMillis(event.AtMillis)); isPermitted && isElection(&event) {
			all = append(all, r.permitOfElection(&event, t))
		}
	}
	return all
}

func isElection(e *results.Event) bool { return e.What == "master" }

// permitOfFault returns what an event permits a node to lose. ok is false if that is nothing.
func (r *review) permitOfFault(event *history.Event, node *results.Node) (p permit, ok bool) {
	strikesNode := func(e history.Event) bool {
		return e.Kind == history.Fault && (e.Subject == node.Name || faults.SelectsAll(e.Subject))
	}

	settings := r.settingsAt(node, event.From)
	t, isExposed := settings.tradeOffAt(faults.Action(event.Action))
	if !isExposed || node.Role != "broker" || !strikesNode(*event) || r.survivesElsewhere(event, settings) {
		return p, false
	}

	p = permit{broker: settings["brokerName"], tradeOff: t, at: event.From, until: event.To}
	p.from = r.oldestUnsafeWrite(p.at, t.exposure, strikesNode)

	p.event = i18n.Coded("permit.powerCut", "in the power cut at %s", formatClock(p.at))
	if event.Action == string(faults.Kill) {
		p.event = i18n.Coded("permit.kill", "when %s was killed at %s", node.Name, formatClock(p.at))
	}

	// What a new master acknowledges while the node is down is not in the node's log.
	for _, e := range r.Run.Events {
		if at := fromMillis(e.AtMillis); isElection(&e) && e.Target == p.broker && at > p.at {
			p.until = min(p.until, at)
		}
	}
	return p, true
}

// permitOfFullDisk returns the timer messages that a node may discard in an event. ok is false if there are none.
func (r *review) permitOfFullDisk(event *history.Event, node *results.Node) (p permit, ok bool) {
	strikesNode := func(e history.Event) bool { return e.Kind == history.Fault && e.Subject == node.Name }
	settings := r.settingsAt(node, event.From)
	if event.Action != string(faults.FullDisk) || !strikesNode(*event) || !settings.is("timerEnableRetryUntilSuccess", "false") {
		return p, false
	}

	// A broker notices the state of its disk only at its next check, and an earlier fault may have left the timer behind.
	checkInterval := fromMillis(settings.number("cleanResourceInterval", 10_000)) + writeTime
	return permit{
		broker:         settings["brokerName"],
		event:          i18n.Coded("permit.fullDisk", "while the disk of %s was full at %s", node.Name, formatClock(event.From)),
		tradeOff:       tradeOff{setting: "timerEnableRetryUntilSuccess=false", remedy: "timerEnableRetryUntilSuccess=true"},
		discardsTimers: true,
		from:           r.oldestUnsafeWrite(event.From, checkInterval, strikesNode),
		at:             event.From,
		until:          min(event.To, r.Stopped) + checkInterval,
	}, true
}

// settingsAt returns the settings of a node at a time: those that it reported before the load, as the rolling restarts that
// were over by then have changed them.
func (r *review) settingsAt(node *results.Node, at time.Duration) brokerSettings {
	settings := maps.Clone(node.Settings)
	restarts := r.Plan.RollingRestarts()
	for _, e := range r.Run.Events {
		if e.What != results.RollingRestart || e.Target != faults.AllNodes || fromMillis(e.AtMillis+e.TookMillis) > at {
			continue
		}
		if len(restarts) == 0 || settings == nil {
			break
		}

		if restarts[0].Rollback {
			settings = maps.Clone(node.Settings)
		}
		maps.Copy(settings, restarts[0].Broker)
		restarts = restarts[1:]
	}
	return settings
}

// survivesElsewhere reports whether the broker has promised to keep its writes although a fault erases them on a node: the
// node is a slave, or the fault spares a replica that has them all and takes over.
func (r *review) survivesElsewhere(event *history.Event, settings brokerSettings) bool {
	if !settings.is("enableControllerMode", "true") && !settings.is("enableDLegerCommitLog", "true") {
		return settings.is("brokerRole", "SLAVE")
	}

	i := slices.IndexFunc(r.Run.Faults, func(f results.Fault) bool {
		return f.Node == event.Subject && f.AtMillis == event.From.Milliseconds()
	})
	if i < 0 || faults.SelectsAll(event.Subject) {
		return false
	}

	fault := &r.Run.Faults[i]
	return fault.Role == faults.Slave || (fault.Ready > 0 && r.Run.Profile.Durability.IsReplicated())
}

// permitOfElection returns what an election permits a broker to lose.
func (r *review) permitOfElection(election *results.Event, t tradeOff) permit {
	noticed := fromMillis(election.AtMillis)
	concernsBroker := func(e history.Event) bool { return e.Broker == election.Target }

	p := permit{broker: election.Target, tradeOff: t, until: noticed}
	p.event = i18n.Coded("permit.election", "when %s got a new master at %s", p.broker, formatClock(noticed))
	p.from = r.oldestUnsafeWrite(noticed, t.exposure, concernsBroker)

	// A master that is only frozen or cut off goes on acknowledging until it hears of its successor.
	for _, e := range r.judge.events {
		action := faults.Action(e.Action)
		leavesRunning := e.Kind == history.Fault && (action == faults.Freeze || action.Kind() == faults.Link)
		if leavesRunning && concernsBroker(e) && e.From <= noticed {
			p.until = max(p.until, e.To)
		}
	}

	p.at = p.until
	return p
}

// oldestUnsafeWrite returns when the oldest write was made that may still be unsafe at a time. An event within the
// exposure may have kept the broker from flushing or replicating, so the exposure then counts from the start of that event.
func (r *review) oldestUnsafeWrite(at, exposure time.Duration, isRelevant func(history.Event) bool) time.Duration {
	stalledSince := at
	for _, e := range r.judge.events {
		if isRelevant(e) && e.To >= at-exposure {
			stalledSince = min(stalledSince, e.From)
		}
	}
	return stalledSince - exposure
}

// permittedCount names a count of the ledger, of one consumer group or of the whole run ("").
type permittedCount struct{ group, metric string }

// price is what a setting has cost at one event, on all brokers together.
type price struct {
	*permit
	lost, skipped int64 // acknowledged messages, and the part of them that is still stored
}

// applyPermits finds the violations that the default checks leave out, and returns a note on each event that has cost messages.
func (r *review) applyPermits() (notes []i18n.Message) {
	r.permitted = map[permittedCount]int64{}
	if len(r.Losses) == 0 {
		return nil
	}

	permits := r.listPermits()
	prices := map[string]*price{} // by the text of the event
	var ordered []*price
	for _, loss := range r.Losses {
		i := slices.IndexFunc(permits, func(p permit) bool { return p.covers(&loss.LogWrite, r.judge.setup.RouteInterval) })
		if i < 0 {
			continue
		}

		r.permitted[permittedCount{metric: loss.Kind}] += loss.Count
		if loss.Group != "" {
			r.permitted[permittedCount{group: loss.Group, metric: loss.Kind}] += loss.Count
		}
		if loss.Kind != results.KindMissing {
			continue
		}

		event := permits[i].event.Text
		if prices[event] == nil {
			prices[event] = &price{permit: &permits[i]}
			ordered = append(ordered, prices[event])
		}
		prices[event].add(&loss)
	}

	slices.SortFunc(ordered, func(a, b *price) int { return cmp.Compare(a.at, b.at) })
	for _, p := range ordered {
		notes = append(notes, p.describe())
	}
	return notes
}

// recordPermitted saves the result of applyPermits for each consumer group.
func (r *review) recordPermitted() {
	for i := range r.Run.Ledger.Groups {
		group := &r.Run.Ledger.Groups[i]
		group.LostAsPermitted = min(group.Lost, r.permitted[permittedCount{group: group.Name, metric: results.KindLost}])
	}
}

func (p *price) add(loss *history.Loss) {
	p.lost += loss.Count
	if loss.Fate == history.Replaced {
		p.skipped += loss.Count
	}
}

func (p *price) describe() i18n.Message {
	lost := i18n.Coded("permit.lost", "%s acknowledged {message was|messages were} lost %s", i18n.Count(p.lost), p.event)
	if p.skipped > 0 {
		lost = i18n.Coded("permit.skipped", "%s, including %s sent after it, at offsets that consumers had already passed",
			lost, i18n.Count(p.skipped))
	}
	return i18n.Coded("permit.price", "%s. %s permits that; %s prevents it", lost, p.tradeOff.setting, p.tradeOff.remedy)
}

// formatClock returns a time of the run as the summary's list of events has it.
func formatClock(at time.Duration) string {
	seconds := int64(at / time.Second)
	if seconds >= 3600 {
		return fmt.Sprintf("%d:%02d:%02d", seconds/3600, seconds/60%60, seconds%60)
	}
	return fmt.Sprintf("%d:%02d", seconds/60, seconds%60)
}
