package load

// instanceOf returns the producer with this number in the ledger.
func (e *engine) instanceOf(number int) *producerInstance {
	return e.instances[number-e.cfg.Shard.Index*len(e.instances)]
}

func (e *engine) sharded() bool { return e.cfg.Shard.Of > 1 }

func (e *engine) shards() int { return max(1, e.cfg.Shard.Of) }

// shardShare returns how many of n things this generator gets when they are dealt out in turn.
func (e *engine) shardShare(n int) int {
	return (n + e.shards() - 1 - e.cfg.Shard.Index) / e.shards()
}

// globalIndex returns the number that the n-th thing of this generator has among those of all
// generators.
func (e *engine) globalIndex(n int) int { return n*e.shards() + e.cfg.Shard.Index }
