package inforce

import (
	"math"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
)

// recordOverhead is about how many bytes a broker stores with a body: the header, the topic and the usual properties.
const recordOverhead = 256

// pullLimit is a setting of the brokers that limits the result of a pull from the page cache.
type pullLimit struct {
	key       string
	byDefault int
}

var (
	pullCountLimit = pullLimit{"maxTransferCountOnMessageInMemory", 32}
	pullBytesLimit = pullLimit{"maxTransferBytesOnMessageInMemory", 256 << 10}
)

// WarnOfSmallBatches returns a warning for each limit of the brokers that keeps the batches of a group from filling. That is
// no error, because an application on these brokers gets the same batches.
func (c Cluster) WarnOfSmallBatches(plan *workloads.Plan) (warnings []i18n.Message) {
	maxCount, countSource := c.lowestValue(pullCountLimit)
	maxBytes, bytesSource := c.lowestValue(pullBytesLimit)

	for i := range plan.Consumers {
		group := &plan.Consumers[i]
		count := group.PullSizeForBatch(c.Profile.Protocol == profiles.GRPC)
		if count <= 1 {
			continue
		}

		if count > maxCount {
			warnings = append(warnings, i18n.Coded("batch.countLimit",
				"consumer group %s gets batches of at most %d {message|messages} instead of %d, because %s; %s",
				group.Name, maxCount, group.Batch, countSource, c.adviseRaising(pullCountLimit, count)))
		}

		// The advice leaves room for messages that are larger than the mean.
		if size := meanRecordSize(plan, group.Topic); count*size > maxBytes {
			warnings = append(warnings, i18n.Coded("batch.bytesLimit",
				"consumer group %s gets batches of at most about %d {message|messages} instead of %d, because %s; %s",
				group.Name, max(1, maxBytes/size), group.Batch, bytesSource,
				c.adviseRaising(pullBytesLimit, min(2*count*size, math.MaxInt32))))
		}
	}

	return warnings
}

// lowestValue returns the lowest value that a broker reports for a limit, or else its default, and says which it is.
func (c Cluster) lowestValue(limit pullLimit) (lowest int, source i18n.Message) {
	for _, n := range c.Nodes {
		value, err := strconv.Atoi(n.Settings[limit.key])
		if err == nil && (source.IsZero() || value < lowest) {
			lowest = value
			source = i18n.Sprintf("%s of %s is %d", limit.key, n.Name, value)
		}
	}

	if source.IsZero() {
		return limit.byDefault, i18n.Sprintf("%s is %d by default (the run cannot see whether the brokers have another value)",
			limit.key, limit.byDefault)
	}
	return lowest, source
}

func (c Cluster) adviseRaising(limit pullLimit, value int) i18n.Message {
	if c.Profile.StartsNodes() {
		return i18n.Sprintf("for full batches, add --set broker.%s=%d", limit.key, value)
	}
	return i18n.Sprintf("for full batches, the brokers need %s=%d", limit.key, value)
}

// meanRecordSize returns about how many bytes a message of a topic takes in a pull, for the producer group with the largest
// messages. It leaves out the groups that compress, whose sizes are not known before the run, and is 0 without any other.
func meanRecordSize(plan *workloads.Plan, topic string) (size int) {
	for _, p := range plan.Producers {
		if p.Topic == topic && p.Compression == "" {
			size = max(size, int(p.Size.Mean())+recordOverhead)
		}
	}
	return size
}
