package diagnosis

import (
	"maps"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// settings are those that a broker reported. Without admin rights there are none, and everything is possible.
type settings map[string]string

// commonSettings returns the settings on which some masters agree.
func commonSettings(reported []results.Node, masters []*nodeEvidence) (common settings) {
	for _, n := range reported {
		if !slices.ContainsFunc(masters, func(m *nodeEvidence) bool { return m.Address == n.Address }) {
			continue
		}

		if common == nil {
			common = maps.Clone(n.Settings)
		} else {
			maps.DeleteFunc(common, func(key, value string) bool { return n.Settings[key] != value })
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
