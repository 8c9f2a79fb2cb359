package diagnosis

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// settings are those that a broker reported. Without admin rights there are none, and everything is possible.
type settings map[string]string

// settingsOf returns the settings of a master, with the changes during the run. It returns nil if they are not known.
func (r *runEvidence) settingsOf(master *nodeEvidence) settings {
	i := slices.IndexFunc(r.Nodes, func(n results.Node) bool { return n.Address == master.Address })
	if i < 0 || r.Nodes[i].Settings == nil {
		return nil
	}

	all := maps.Clone(r.Nodes[i].Settings)
	maps.Copy(all, r.historyOf(master.Name).changedSettings)
	return all
}

// commonSettings returns the settings on which some masters agree.
func (r *runEvidence) commonSettings(masters []*nodeEvidence) (common settings) {
	for _, master := range masters {
		own := r.settingsOf(master)
		if common == nil {
			common = own
		} else if own != nil {
			maps.DeleteFunc(common, func(key, value string) bool { return own[key] != value })
		}
	}

	return common
}

func (s settings) mayFlushSynchronously() bool { return s["flushDiskType"] != "ASYNC_FLUSH" }

// mayReplicateSynchronously knows that from version 5 on, a SYNC_MASTER waits only if inSyncReplicas is above 1.
func (s settings) mayReplicateSynchronously() bool {
	hasController := s["enableControllerMode"] == "true"

	waitsForQuorum := s["enableDLegerCommitLog"] == "true"
	waitsForAllInSync := hasController && s["allAckInSyncStateSet"] != "false"
	waitsForSomeReplicas := (hasController || s["brokerRole"] != "ASYNC_MASTER") && s["inSyncReplicas"] != "1"
	return waitsForQuorum || waitsForAllInSync || waitsForSomeReplicas
}

// citeKeys returns "key=value" for those of the keys that are known.
func (s settings) citeKeys(keys ...string) i18n.Message {
	var pairs []string
	for _, key := range keys {
		if value, ok := s[key]; ok {
			pairs = append(pairs, key+"="+value)
		}
	}
	return i18n.Plain(strings.Join(pairs, ", "))
}

// tuning is a setting that harms messages if it departs from its default in one direction.
type tuning struct {
	key      string
	standard string // the default of RocketMQ 5.3
	harms    func(value, standard string) bool
}

func isOther(value, standard string) bool { return value != standard }
func isLower(value, standard string) bool { return isHigher(standard, value) }

func isHigher(value, standard string) bool {
	a, errA := strconv.ParseFloat(value, 64)
	b, errB := strconv.ParseFloat(standard, 64)
	return errA == nil && errB == nil && a > b
}

var (
	// rejectionTunings make a broker reject sends that it would otherwise take.
	rejectionTunings = []tuning{
		{"waitTimeMillsInSendQueue", "200", isLower},
		{"sendThreadPoolQueueCapacity", "10000", isLower},
		{"osPageCacheBusyTimeOutMills", "1000", isLower},
		{"syncFlushTimeout", "5000", isLower},
		{"slaveTimeout", "3000", isLower},
		{"maxMessageSize", "4194304", isLower},
		{"diskSpaceWarningLevelRatio", "90", isLower},
		{"startAcceptSendRequestTimeStamp", "0", isHigher},
		{"rejectTransactionMessage", "false", isOther},
		{"timerWheelEnable", "true", isOther},
		{"timerMaxDelaySec", "259200", isLower},
		{"timerCongestNumEachSlot", "2147483647", isLower},
	}

	// dispatchTunings delay a message on its way into the consume queues.
	dispatchTunings = []tuning{{"transientStorePoolEnable", "false", isOther}}

	// pullTunings delay a message that is in its consume queue.
	pullTunings = []tuning{
		{"longPollingEnable", "true", isOther},
		{"maxTransferCountOnMessageInMemory", "32", isLower},
		{"maxTransferBytesOnMessageInMemory", "262144", isLower},
		{"accessMessageInMemoryMaxRatio", "30", isLower}, // the default is 40, and 30 on a slave
		{"pullThreadPoolQueueCapacity", "100000", isLower},
		{"coldDataFlowControlEnable", "false", isOther},
	}

	// timerTunings change when a delayed message is due.
	timerTunings = []tuning{
		{"timerPrecisionMs", "1000", isHigher},
		{"timerRocksDBEnable", "false", isOther}, // since 5.4.0; that timer delivers up to 2 s early
		{"timerStopEnqueue", "false", isOther},
		{"messageDelayLevel", "1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h", isOther},
	}
)

// citeHarmful describes those of some settings that have harmful values. It returns no message if there are none.
func (s settings) citeHarmful(tunings []tuning) (harmful i18n.Message) {
	for _, t := range tunings {
		if value, ok := s[t.key]; ok && t.harms(value, t.standard) {
			harmful = harmful.And(i18n.Sprintf("%s=%s (default: %s)", t.key, value, t.standard))
		}
	}
	return harmful
}

// identityKey matches the settings that differ between any two brokers.
var identityKey = regexp.MustCompile(`(?i)(name|id|port|ip\d|addr|address|path|dir|home|file|commitlog|epoch)$|^storePath`)

// maxCitedSettings bounds the settings in one finding.
const maxCitedSettings = 3

// citeDifferences describes the settings that were changed during the run, or else those in which a broker differs from all
// other masters.
func (s *sendPath) citeDifferences() (differences i18n.Message) {
	run := s.phase.run
	changed := run.historyOf(s.name).changedSettings
	for _, key := range sortedKeys(changed)[:min(len(changed), maxCitedSettings)] {
		differences = differences.And(i18n.Sprintf("%s was changed to %s during the run", key, changed[key]))
	}
	if len(changed) > 0 {
		return differences
	}

	isOwn := func(n *nodeEvidence) bool { return s.covers(n.Name) }
	ofOthers := run.commonSettings(slices.DeleteFunc(s.phase.nodesWith(results.RoleMaster), isOwn))
	keys := slices.DeleteFunc(sortedKeys(s.settings), func(key string) bool {
		other, isCommon := ofOthers[key]
		return !isCommon || other == s.settings[key] || identityKey.MatchString(key)
	})

	for _, key := range keys[:min(len(keys), maxCitedSettings)] {
		differences = differences.And(i18n.Sprintf("%s=%s (other brokers: %s)", key, s.settings[key], ofOthers[key]))
	}
	return differences
}

// speedSettings are the settings that decide how fast a master is.
var speedSettings = strings.Fields(`flushDiskType brokerRole inSyncReplicas allAckInSyncStateSet sendMessageThreadPoolNums
	pullMessageThreadPoolNums asyncSendEnable transientStorePoolEnable useReentrantLockWhenPutMessage waitTimeMillsInSendQueue
	sendThreadPoolQueueCapacity longPollingEnable storeType`)

// DescribeSettings names the settings that affect speed and differ between masters. It returns no message if there are none.
func DescribeSettings(nodes []results.Node) (differences i18n.Message) {
	for _, key := range speedSettings {
		byValue := map[string][]string{}
		for _, n := range nodes {
			if value, ok := n.Settings[key]; ok && n.Settings["brokerId"] == "0" {
				byValue[value] = append(byValue[value], n.Name)
			}
		}

		if len(byValue) < 2 {
			continue
		}

		for _, value := range sortedKeys(byValue) {
			differences = differences.And(i18n.Sprintf("%s=%s on %s", key, value, results.ListNames(byValue[value])))
		}
	}

	if differences.IsZero() {
		return differences
	}
	return i18n.Sprintf("the masters have different settings: %s", differences)
}
