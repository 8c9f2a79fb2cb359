package language

import (
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

const (
	defaultBatchBytes = 32 << 10 // Java: batchMaxBytes
	maxLinger         = 30 * time.Second
)

// readBatch reads `10` or `{linger: 5ms, size: 32KiB, messages: 100}`.
func (d *decoder) readBatch(o *object) (together int, auto *workloads.AutoBatch) {
	if n := o.fields["batch"]; n == nil || n.Kind != mapNode {
		return o.integer("batch", 1, 1, maxBatch), nil
	}

	form := o.nested("batch", "batchForm")
	form.required("linger", i18n.Sprintf("for example `batch: {linger: 5ms, size: 32KiB}`"))

	return 1, &workloads.AutoBatch{
		Linger:   form.duration("linger", time.Millisecond, 100*time.Microsecond, maxLinger),
		Bytes:    int(form.quantity("size", sizes, defaultBatchBytes, workloads.MinSize, workloads.MaxSize)),
		Messages: form.integer("messages", maxBatch, 2, maxBatch),
	}
}

// checkBatch reports batches that are too large for a broker.
func (d *decoder) checkBatch(o *object, p *workloads.Producer) {
	if bytes := float64(p.Batch) * p.Size.Mean(); p.Batch > 1 && bytes > workloads.MaxSize {
		o.reject("batch", i18n.Sprintf("a batch of %d {message|messages} has about %s; at most %s is possible",
			p.Batch, format.Size(bytes),
			format.Size(workloads.MaxSize)), i18n.Sprintf("make the batch or the messages smaller"))
	}
}
