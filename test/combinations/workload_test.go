//go:build e2e

package combinations

import (
	"fmt"
	"maps"
)

// The names in the workloads, besides those of the bystander.
const (
	ownTopic   = "loadtest"
	chainTopic = "shipments"

	lastGroup  = "tracking"
	stepGroup  = "packing"
	matchGroup = "results"

	loadKeyPrefix = "load-"
)

// The load is so light that no count depends on the speed of the machine.
const (
	rate    = 20
	seconds = 2

	broadcastMembers = 2
)

// object is a mapping of a workload or a profile. Both are written as JSON, which is valid YAML.
type object = map[string]any

type workload struct {
	Drill     bool              `json:"drill"`
	Topics    object            `json:"topics"`
	Producers map[string]object `json:"producers"`
	Consumers map[string]object `json:"consumers,omitempty"`
	Watch     object            `json:"watch,omitempty"`
	Phases    struct {
		Load  object `json:"load"`
		Drain object `json:"drain"`
	} `json:"phases"`
	Thresholds []any  `json:"thresholds,omitempty"`
	Limits     object `json:"limits"`
}

// messageKinds has the keys of the producer, and the type of the topic that it needs.
var messageKinds = map[values]struct {
	producer  object
	topicType string
}{
	plain:    {nil, "NORMAL"},
	batch:    {object{"batch": 2}, "NORMAL"},
	ordered:  {object{"ordered": true}, "FIFO"},
	delayed:  {object{"delay": "1s"}, "DELAY"},
	request:  {object{"request": true}, "NORMAL"},
	oneWay:   {object{"oneWay": true}, "NORMAL"},
	priority: {object{"priority": object{"0": "50%", "1": "50%"}}, "PRIORITY"},

	transaction: {
		object{"transaction": object{
			"commit": "80%", "unknown": "20%", "check": object{"commit": "100%"},
		}},
		"TRANSACTION",
	},
}

// loadedTopic returns the topic to which the producer of a row sends.
func loadedTopic(row values) string {
	if row.has(watchLoaded | match) {
		return serviceTopic
	}
	return ownTopic
}

func newWorkload(row values) *workload {
	producer := object{
		"topic":   loadedTopic(row),
		"count":   1,
		"keys":    loadKeyPrefix + "{{uuid}}",
		"size":    "128B",
		"timeout": "1m",
	}
	maps.Copy(producer, messageKinds[row&kinds].producer)
	if row.has(twoGenerators) {
		producer["count"] = 2
	}

	w := &workload{
		Drill:     row.has(drill),
		Topics:    object{loadedTopic(row): object{"queues": queues}},
		Producers: map[string]object{producerGroup: producer},
		Consumers: map[string]object{},
		Limits:    object{"lateness": "1m"},
	}
	w.Phases.Load = object{"duration": fmt.Sprint(seconds, "s"), "arrivals": fmt.Sprint(rate, "/s")}
	w.Phases.Drain = object{"duration": "90s"} // it ends when the consumers have caught up
	w.addConsumers(row)

	if row.has(watchLoaded) {
		w.Watch = object{serviceGroup: object{"topic": serviceTopic}}
		w.Thresholds = append(w.Thresholds, serviceGroup+".lag.max <= 10000")
	}
	if row.has(watchNeighbour) {
		w.Topics[plainTopic] = nil
		w.Watch = object{plainGroup: object{"topic": plainTopic}}
		w.Thresholds = append(w.Thresholds, abortOnLag(10000))
	}
	if row.has(freeze) {
		fault := object{"freeze": "master of broker-a", "for": "500ms"}
		w.Phases.Load["events"] = []object{{"at": "500ms", "fault": fault}}
	}
	return w
}

func abortOnLag(limit int) object {
	return object{"threshold": fmt.Sprint(plainGroup, ".lag.max <= ", limit), "abortOnFail": true}
}

// addConsumers gives every group the mode of the row. With noConsumer, there are only the groups
// that chain and match need.
func (w *workload) addConsumers(row values) {
	add := func(name, topic string) object {
		group := object{"topic": topic}
		if row.has(push | pull | orderly | pop) {
			group["mode"] = (row & modes).String()
		}
		if row.has(request) && topic == loadedTopic(row) {
			group["reply"] = "64B"
		}
		w.Consumers[name] = group
		return group
	}

	lastTopic := loadedTopic(row)
	if row.has(chain) {
		w.Topics[chainTopic] = object{"queues": queues}
		add(stepGroup, lastTopic)["publish"] = chainTopic
		lastTopic = chainTopic
	}

	if !row.has(noConsumer) {
		add(lastGroup, lastTopic)
	}
	if row.has(broadcast) { // only here, because each member of a step would publish a copy
		maps.Copy(w.Consumers[lastGroup], object{"broadcast": true, "members": broadcastMembers})
	}

	if row.has(match) {
		w.Topics[resultTopic] = nil
		add(matchGroup, resultTopic)["match"] = object{
			"topic": serviceTopic, "request": "key", "result": "key",
		}
		w.Thresholds = append(w.Thresholds,
			matchGroup+".noResult == 0", matchGroup+".flow.p50 <= 1m")
	}
}
