// Package broker is RocketMQ's broker (Java: BrokerController). It creates the parts in its subpackages,
// routes request codes to them, changes the role, and shuts everything down in order. The parts do not know
// the Broker: each gets what it uses from its constructor.
//
// # Path of a message
//
// Package send validates a message, appends it to the store, and responds when the disk and the replicas have
// it. The store's dispatch adds it to its consume queue and calls onArrival, which wakes the requests that
// packages pull and pop are holding.
//
// # Adding a request
//
// Write the handler in the package that owns the data, and list it in that package's Handlers. The handler
// runs on the admin pool unless routeOf says otherwise. Package auth needs to know the permission that the
// request requires.
//
// # Life cycle
//
// New creates the parts that need no store. Start recovers the store, creates the other parts, and takes a
// role; connections are not read before that. Changes of role are serialized. Each change begins a new
// role.Tenure. The goroutines of a tenure have ended before the goroutines of the next tenure start.
package broker
