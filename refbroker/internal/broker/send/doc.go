// Package send serves the requests that store a client's message: sends and batches, replies, messages that
// consumers send back, and recalls (Java: SendMessageProcessor, ReplyMessageProcessor and RecallMessageProcessor).
//
// A send runs in the connection's reader. It is validated and staged there, and all sends that were read
// together are written with one system call. The response waits for the disk and the replicas through
// callbacks, not in a goroutine. Checks run in Java's order, because clients act on the response code.
//
// A send does not allocate: its state is recycled with the request. A string from a request must therefore be
// cloned before it is kept.
package send
