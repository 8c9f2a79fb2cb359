// Package put holds what all writers of messages share: flow control, parsing of message properties,
// diversion to the timer, waiting for the disk and the replicas, and the mapping of a store status to Java's
// response code and remark.
//
// EscapeBridge is the store as the broker's own services see it. The bridge redirects their messages to
// another broker when this broker is a slave that acts as master (Java: EscapeBridge).
//
// Writer and EscapeBridge have no state, and are safe for concurrent use. Failures are a code and a remark
// rather than an error, because the send path must not allocate.
package put
