// Package driver is the interface between the load engine and a client library.
//
// A Driver sends each message once, at the time of the call. It reports every outcome as it is, and never retries;
// if its client does, it reports each attempt (ProducerConfig.Resend).
// Only Driver itself is mandatory. Everything else is an optional interface that the engine detects: Explainer,
// ErrorReporter, RoutePoller, BehaviorWatcher and Subprocess on the driver, BufferedProducer and Copier on a producer,
// Crasher on a consumer, and those listed at Admin. A driver's package also declares a Spec with its Capabilities, which
// CheckNeeds compares with a plan before anything starts.
//
// Drivers and producers must be safe for concurrent use.
//
// To write a driver, begin with Driver in this file. The sending side is in producer.go, the receiving side in
// consumer.go, and what a run may ask of a target's administration in admin.go.
package driver

import (
	"context"
	"strings"

	"rmqbench/workloads"
)

// Driver makes producers and consumers over one client library.
type Driver interface {
	// NewProducer returns a producer that is ready to send. ctx limits only its start.
	NewProducer(ctx context.Context, c ProducerConfig) (Producer, error)
	// NewConsumer starts a member of a group, which may get its queues later; see Consumer.Ready. ctx limits only its start.
	NewConsumer(ctx context.Context, c ConsumerConfig) (Consumer, error)
	// Close releases what the clients share. The caller closes the producers and consumers first.
	Close() error
}

// Property is a user property of a message.
type Property struct{ Name, Value string }

// Properties gives access to the user properties of a received message.
type Properties interface {
	// Lookup returns the value of a property, and whether the message has it. It does not allocate.
	Lookup(name string) (value string, ok bool)
}

// PropertyList implements Properties.
type PropertyList []Property

// Lookup returns the value of the first property with a name.
func (l PropertyList) Lookup(name string) (value string, ok bool) {
	for _, p := range l {
		if p.Name == name {
			return p.Value, true
		}
	}
	return "", false
}

// PropertyMap implements Properties for the clients that keep properties in a map.
type PropertyMap[V any] map[string]V

// Lookup returns the value of a property, if that is a string.
func (m PropertyMap[V]) Lookup(name string) (value string, ok bool) {
	v, found := m[name]
	value, isString := any(v).(string)
	return value, found && isString
}

// BareName returns the name of a topic without its namespace.
func BareName(topic string) string { return topic[strings.LastIndexByte(topic, '%')+1:] }

// IdentityProperty is the user property that has the identity of a message whose body does not.
const IdentityProperty = workloads.IdentityProperty
