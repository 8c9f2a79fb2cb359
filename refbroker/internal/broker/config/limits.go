package config

// Limits of the tables that clients and administrators add to and that outlive their connections, which
// the memory budget does not cover. They only reject new entries on behalf of requests: existing entries
// stay usable, and files, a master's tables and the broker's own entries are not limited. A request is
// checked before it changes a table, so concurrent requests can exceed a limit by what they carry.
const (
	MaxAutoTopics              = 50_000    // a send creates no topic once the broker has this many
	MaxTopics                  = 100_000   // nor does an admin request; no new group or POP consumer gets a retry topic
	MaxAutoGroups              = 20_000    // no group is created automatically once the broker has this many
	MaxTableGroups             = 50_000    // nor by an admin request
	MaxDetailBytes             = 8 << 20   // estimated memory of the variable-length settings in each table
	MaxStoreQueues             = 200_000   // queues that have, or wait for, messages
	MaxOffsetPairs             = 100_000   // topic-group pairs with offsets
	MaxQueueOffsets            = 1_000_000 // offsets of all pairs together
	MaxPairName                = 1024      // bytes of a pair's two names; only those of light message queues can be longer
	MaxPopQueues               = 200_000   // queues with POP state, counted for each group
	MaxAttemptID               = 255       // bytes; the state of a queue keeps the id of its last ordered pop
	MaxLockBytes               = 32 << 20  // estimated memory of queue locks
	MaxFilterBytes             = 64 << 20  // estimated memory of SQL filters
	MaxCachedSubscriptionBytes = 32 << 20  // estimated memory of cached pull subscriptions; others are parsed for each pull

	EntryCost = 64 // estimated bytes of an element of a map or list, without its strings
)

// Exceeds reports whether growth takes a table beyond its limit. A full table may still change or shrink.
func Exceeds(size, growth, limit int) bool { return growth > 0 && size+growth > limit }

// PairSize estimates the memory of an entry in a map of maps, which may need an inner map of its own.
func PairSize(topic, group string) int { return 4*EntryCost + len(topic) + len(group) }
