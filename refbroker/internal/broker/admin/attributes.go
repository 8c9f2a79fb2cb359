package admin

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/protocol"
)

// attribute defines an attribute of topics or groups (Java: TopicAttributes, SubscriptionGroupAttributes).
type attribute struct {
	changeable bool     // after the topic or group was created
	values     []string // the allowed values; nil allows any
	percent    bool     // the value is a whole number from 0 to 100
}

var (
	topicAttributes = map[string]attribute{
		"queue.type":     {values: []string{"BatchCQ", "SimpleCQ"}},
		"cleanup.policy": {values: []string{"DELETE", meta.PolicyCompaction}},
		"message.type": {
			changeable: true,
			values:     []string{"UNSPECIFIED", "NORMAL", "FIFO", "DELAY", "TRANSACTION", "PRIORITY", "MIXED"},
		},
		"reserve.time": {changeable: true},
	}
	groupAttributes = map[string]attribute{meta.AttributePriorityFactor: {changeable: true, percent: true}}
)

// attributeChanges reads changes that are written "+key=value,-key".
func attributeChanges(text string) map[string]string {
	changes := map[string]string{}
	for _, item := range protocol.SplitList(text, ",") {
		key, value, _ := strings.Cut(item, "=")
		changes[key] = strings.Clone(value)
	}
	return changes
}

// alterAttributes returns the attributes that result from applying changes ("+key" with a value, or "-key") to old.
// exists says that the topic or group is not being created.
func alterAttributes(defined map[string]attribute, old, changes map[string]string, exists bool) (map[string]string, error) {
	now := map[string]string{}
	maps.Copy(now, old)

	for change, value := range changes {
		key := strings.TrimLeft(change, "+-")
		kind, known := defined[key]
		_, adds := changes["+"+key]
		_, removes := changes["-"+key]
		_, has := now[key]
		switch {
		case !known:
			return nil, fmt.Errorf("unsupported key: %s", key)
		case adds && removes:
			return nil, fmt.Errorf("alter duplication key. key: %s", key)
		case removes && !has:
			return nil, fmt.Errorf("attempt to delete a nonexistent key: %s", key)
		case exists && !kind.changeable:
			return nil, fmt.Errorf("attempt to update an unchangeable attribute. key: %s", key)
		case change == "-"+key:
			delete(now, key)
		case change != "+"+key:
			return nil, fmt.Errorf("add/alter/delete attribute should start with + or -: %s", change)
		case value == "":
			return nil, fmt.Errorf("add/alter attribute format is wrong: %s", change)
		case kind.values != nil && !slices.Contains(kind.values, value):
			return nil, fmt.Errorf("value is not in set: %v", kind.values)
		case kind.percent && !isPercentage(value):
			return nil, errors.New("value is not in range(0, 100)")
		default:
			now[key] = value
		}
	}

	return now, nil
}

func isPercentage(text string) bool {
	n, err := strconv.Atoi(text)
	return err == nil && n >= 0 && n <= 100
}
