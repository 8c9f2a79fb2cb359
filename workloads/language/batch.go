package workloads

import (
	"math"
	"time"

	"rmqbench/internal/i18n"
)

const (
	defaultBatchBytes = 32 << 10 // Java: batchMaxBytes
	maxLinger         = 30 * time.Second
)

// AutoBatch makes each producer collect its messages, and send them as one batch when the first of three limits is
// reached (Java: autoBatch; Kafka: linger.ms and batch.size). A batch also leaves at the end of its phase. Each message
// keeps its own intended time, so its latency includes the wait.
type AutoBatch struct {
	Linger   time.Duration // how long the first message waits
	Bytes    int           // of the bodies; the message that reaches the limit is still part of the batch
	Messages int
}

// SendsBatches reports whether a send of the group may have several messages.
func (p *Producer) SendsBatches() bool { return p.Batch > 1 || p.AutoBatch != nil }

// FullBatch returns the number of messages in a send of a closed loop, where no message has to wait for the next.
func (p *Producer) FullBatch() int {
	if a := p.AutoBatch; a != nil {
		return max(1, min(a.Messages, int(math.Ceil(float64(a.Bytes)/max(1, p.Size.Mean())))))
	}
	return max(1, p.Batch)
}

// readBatch reads `10` or `{linger: 5ms, size: 32KiB, messages: 100}`.
func (d *decoder) readBatch(o *object) (together int, auto *AutoBatch) {
	if n := o.fields["batch"]; n == nil || n.Kind != mapNode {
		return o.integer("batch", 1, 1, maxBatch), nil
	}

	f := o.nested("batch", "batchForm")
	f.required("linger", i18n.Sprintf("for example `batch: {linger: 5ms, size: 32KiB}`"))

	return 1, &AutoBatch{
		Linger:   f.duration("linger", time.Millisecond, 100*time.Microsecond, maxLinger),
		Bytes:    int(f.quantity("size", sizes, defaultBatchBytes, MinSize, MaxSize)),
		Messages: f.integer("messages", maxBatch, 2, maxBatch),
	}
}

// checkBatch reports batches that are too large for a broker.
func (d *decoder) checkBatch(o *object, p *Producer) {
	if bytes := float64(p.Batch) * p.Size.Mean(); p.Batch > 1 && bytes > MaxSize {
		o.reject("batch", i18n.Sprintf("a batch of %d messages has about %s; at most %s is possible", p.Batch, formatSize(bytes),
			formatSize(MaxSize)), i18n.Sprintf("make the batch or the messages smaller"))
	}
}
