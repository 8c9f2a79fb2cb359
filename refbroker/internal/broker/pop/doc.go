// Package pop serves POP consumption, in which a client takes messages from any queue of a topic and
// acknowledges each message separately (Java: PopMessageProcessor, AckMessageProcessor and PopReviveService,
// without RocksDB).
//
// A pop moves the group's offset past the messages that it takes, and writes a checkpoint that lists them.
// The timer delivers the checkpoint to the revive topic shortly before the messages become visible again, and
// acknowledgements take the same path. The reviver reads that topic and copies unacknowledged messages to the
// group's retry topic, from which they are popped again. Ordered pops write no checkpoint; they block their
// queue instead.
//
// # Durability
//
// A crash loses no message. The checkpoint is in the log before the offset moves, consumerOffset.json is
// written only after that part of the log is flushed, and a slave applies offsets only after it has the log
// records that precede them. So a pop waits neither for the disk nor for replicas: a broker that lacks the
// checkpoint also lacks the new offset, and the messages are popped again.
//
// # Concurrency
//
// One pop at a time reads a queue for a group. Acknowledgements run in the connection's reader and never wait
// for that pop. Dispatch takes the lock of the held requests, so nothing may call the store while holding
// that lock. Pop and ack requests are recycled: a string from such a request must be cloned before it is
// kept.
package pop
