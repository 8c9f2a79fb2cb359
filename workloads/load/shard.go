package load

// instanceOf returns the producer with this number in the ledger.
func (e *engine) instanceOf(number int) *producerInstance {
	return e.instances[number-e.cfg.Shard.Index*len(e.instances)]
}

func (e *engine) sharded() bool { return e.cfg.Shard.Of > 1 }

func (e *engine) shards() int { return max(1, e.cfg.Shard.Of) }

// shardShare returns this generator's part of n items that are distributed round-robin.
func (e *engine) shardShare(n int) int {
	return (n + e.shards() - 1 - e.cfg.Shard.Index) / e.shards()
}

// globalIndex converts this generator's n-th item to its index among those of all generators.
func (e *engine) globalIndex(n int) int { return n*e.shards() + e.cfg.Shard.Index }
