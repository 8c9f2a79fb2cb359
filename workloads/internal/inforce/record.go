package inforce

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/results"
)

// reportedSettings are the settings of an external broker that a report shows.
var reportedSettings = []string{
	"brokerClusterName", "brokerName", "brokerRole", "flushDiskType", "mappedFileSizeCommitLog",
	"autoCreateTopicEnable", "defaultTopicQueueNums", "transientStorePoolEnable", "sendMessageThreadPoolNums",
	"pullMessageThreadPoolNums", "diskMaxUsedSpaceRatio", "maxMessageSize", "inSyncReplicas", "allAckInSyncStateSet",
}

// locationSettings are the settings that say where a node is, not how it behaves.
var locationSettings = []string{
	"listenPort", "haListenPort", "bindAddress", "brokerIP1", "brokerIP2", "namesrvAddr", "storePathRootDir",
	"brokerName", "brokerId",
}

// RecordedSettings implements Target. They are the configured settings, with the roles that the election has assigned.
func (c Started) RecordedSettings() map[string]string {
	all := map[string]string{}
	maps.Copy(all, secret.ConcealSettings(c.Written))
	for _, n := range c.Nodes {
		for key, reported := range n.Settings {
			if name := n.Name + "." + key; isLeftToNode(c.Written[name]) {
				all[name] = secret.ConcealValue(key, reported)
			}
		}
	}

	var brokers []string
	for _, n := range c.Nodes {
		if n.Role != profiles.RoleBroker {
			continue
		}

		brokers = append(brokers, n.Name)
		for _, key := range results.Elected {
			_, isWritten := all[n.Name+"."+key]
			if value, isReported := n.Settings[key]; isWritten && isReported {
				all[n.Name+"."+key] = value
			}
		}
	}

	all = foldCommonSettings(all, brokers)
	c.addClientSettings(all)
	return all
}

// RecordedSettings implements Target. They are the reportedSettings of the first replica of each broker.
func (c External) RecordedSettings() map[string]string {
	all := map[string]string{}
	var brokers []string
	for _, n := range c.Nodes {
		broker, _, _ := strings.Cut(n.Name, "/")
		if n.Role != profiles.RoleBroker || slices.Contains(brokers, broker) {
			continue
		}

		brokers = append(brokers, broker)
		for _, key := range reportedSettings {
			if value, isReported := n.Settings[key]; isReported {
				all[broker+"."+key] = value
			}
		}
	}

	all = foldCommonSettings(all, brokers)
	c.addClientSettings(all)
	if c.Profile.UsesProxy() { // runs with and without the proxy count as runs on different targets
		all["throughProxy"] = "true"
	}
	return all
}

// foldCommonSettings replaces BROKER.KEY with KEY where all brokers agree, so that targets with different
// broker names can be compared.
func foldCommonSettings(all map[string]string, brokers []string) map[string]string {
	folded := maps.Clone(all)
	if len(brokers) == 0 {
		return folded
	}

	for name, value := range all {
		key, isOfFirst := strings.CutPrefix(name, brokers[0]+".")
		differs := func(broker string) bool {
			own, ok := all[broker+"."+key]
			return !ok || own != value
		}
		if !isOfFirst || slices.Contains(locationSettings, key) || slices.ContainsFunc(brokers, differs) {
			continue
		}

		folded[key] = value
		for _, broker := range brokers {
			delete(folded, broker+"."+key)
		}
	}

	return folded
}

// addClientSettings adds to all how the clients were configured by the profile.
func (c Cluster) addClientSettings(all map[string]string) {
	p := c.Profile
	producerDefaults := map[string]int{
		"maxInFlight":  p.Producers.MaxInFlight,
		"compressFrom": p.Producers.CompressFrom,
		"delaySeconds": int(p.Producers.Delay.Seconds()),
		"lingerMillis": int(p.Producers.Linger.Milliseconds()),
	}
	for key, value := range producerDefaults {
		if value > 0 {
			all["producers."+key] = strconv.Itoa(value)
		}
	}

	for key, value := range p.Client {
		all[setting.Client.Qualify(key)] = value
	}

	if p.Access.AccessKey != "" {
		all["accessKey"] = secret.Concealed
	}
	if p.Access.TLS {
		all["tls"] = "true"
	}
}
