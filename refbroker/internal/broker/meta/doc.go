// Package meta holds the broker's persistent tables: topics and their static mappings, subscription groups,
// consumer offsets, SQL92 filters and request modes. Each has a JSON file in the config directory, in Java's
// format (Java: TopicConfigManager, SubscriptionGroupManager, ConsumerOffsetManager, ConsumerFilterManager
// and MessageRequestModeManager).
//
// Topics, groups and modes are written before a change returns. Offsets and filters are written by Save,
// which the broker calls periodically. Entries that a table returns are immutable: a change replaces them.
//
// # Locks
//
// All tables are safe for concurrent use. Each table has a lock for its memory, and calls no other part of
// the broker while it holds that lock. Topics and Groups have a second lock, which a change holds until the
// file is written, so readers never wait for the disk. Changes that queue for the second lock share one
// write.
package meta
