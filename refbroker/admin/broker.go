package admin

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// RuntimeInfo returns the state and statistics of a broker, such as "commitLogMaxOffset".
func (c Client) RuntimeInfo(ctx context.Context) (map[string]string, error) {
	info, err := query[protocol.KVTable](ctx, c, protocol.CodeGetBrokerRuntimeInfo, nil)
	return info.Table, err
}

// ParseRuntimeNumber parses a number of RuntimeInfo, and reports whether it is finite and not negative, as those that a
// broker knows are. A size may have a unit and the decimal mark of the broker's locale, as in "6,4 KiB", and is returned in
// bytes (Java: MixAll.humanReadableByteCount).
func ParseRuntimeNumber(text string) (float64, bool) {
	number, unit, _ := strings.Cut(text, " ")
	v, err := strconv.ParseFloat(strings.Replace(number, ",", ".", 1), 64)
	if unit != "" {
		v = math.Ldexp(v, 10*(1+strings.IndexByte("KMGTPE", unit[0])))
	}
	return v, err == nil && v >= 0 && !math.IsInf(v, 0)
}

// Stats returns one statistic, such as TOPIC_PUT_NUMS of a topic. One without samples yields RespSystemError.
func (c Client) Stats(ctx context.Context, name, key string) (protocol.BrokerStatsData, error) {
	return query[protocol.BrokerStatsData](ctx, c, protocol.CodeViewBrokerStatsData,
		&protocol.ViewBrokerStatsDataRequestHeader{StatsName: name, StatsKey: key})
}

// DelayOffsets returns, by delay level, the offset of the next message that the broker is to deliver.
func (c Client) DelayOffsets(ctx context.Context) (protocol.DelayOffsetTable, error) {
	return query[protocol.DelayOffsetTable](ctx, c, protocol.CodeGetAllDelayOffset, nil)
}

// TimerProgress returns two values of the timer's checkpoint: the time before which it has delivered all slots, and the
// offset of the timer topic below which it has put all messages into slots.
func (c Client) TimerProgress(ctx context.Context) (readTime time.Time, enqueued int64, err error) {
	resp, err := c.Do(ctx, protocol.NewRequest(protocol.CodeGetTimerCheckPoint, nil))
	if err != nil {
		return readTime, 0, err
	}

	var checkpoint struct{ ReadTimeMs, LogFlushPos, QueueOffset int64 }
	if _, err := binary.Decode(resp.Body, binary.BigEndian, &checkpoint); err != nil {
		return readTime, 0, fmt.Errorf("malformed response body: %w", err)
	}
	return time.UnixMilli(checkpoint.ReadTimeMs), checkpoint.QueueOffset, nil
}

// HAStatus returns the state of replication at a master or slave.
func (c Client) HAStatus(ctx context.Context) (protocol.HARuntimeInfo, error) {
	return query[protocol.HARuntimeInfo](ctx, c, protocol.CodeGetBrokerHAStatus, nil)
}

// Epochs returns the master epochs of a broker's commit log.
func (c Client) Epochs(ctx context.Context) (protocol.EpochEntryCache, error) {
	return query[protocol.EpochEntryCache](ctx, c, protocol.CodeGetBrokerEpochCache, nil)
}

// Producers returns the connected producers of all groups.
func (c Client) Producers(ctx context.Context) (protocol.ProducerTable, error) {
	return query[protocol.ProducerTable](ctx, c, protocol.CodeGetAllProducerInfo, nil)
}

// ProducerConnections returns the connected producers of one group.
func (c Client) ProducerConnections(ctx context.Context, group string) (protocol.ProducerConnection, error) {
	return query[protocol.ProducerConnection](ctx, c, protocol.CodeGetProducerConnectionList,
		&protocol.GetProducerConnectionListRequestHeader{ProducerGroup: group})
}

// CreateTopic creates or replaces the configuration of a topic on one broker.
func (c Client) CreateTopic(ctx context.Context, h *protocol.CreateTopicRequestHeader) error {
	return c.exec(ctx, protocol.CodeUpdateAndCreateTopic, h, nil)
}

// DeleteTopic deletes a topic and its messages on one broker; see also DeleteRoute. An unknown topic is not an error.
func (c Client) DeleteTopic(ctx context.Context, topic string) error {
	return c.exec(ctx, protocol.CodeDeleteTopicInBroker, &protocol.TopicRequestHeader{Topic: topic}, nil)
}

// TopicConfig returns the configuration of a topic. An unknown topic yields RespTopicNotExist.
func (c Client) TopicConfig(ctx context.Context, topic string) (protocol.TopicConfig, error) {
	return query[protocol.TopicConfig](ctx, c, protocol.CodeGetTopicConfig, &protocol.GetTopicConfigRequestHeader{Topic: topic})
}

// TopicMapping is like TopicConfig, and adds the queue mapping of a static topic.
func (c Client) TopicMapping(ctx context.Context, topic string) (protocol.TopicConfigAndMapping, error) {
	return query[protocol.TopicConfigAndMapping](ctx, c, protocol.CodeGetTopicConfig,
		&protocol.GetTopicConfigRequestHeader{Topic: topic, Logical: true})
}

// TopicConfigs returns the configuration of all topics of a broker.
func (c Client) TopicConfigs(ctx context.Context) (protocol.TopicConfigTable, error) {
	return query[protocol.TopicConfigTable](ctx, c, protocol.CodeGetAllTopicConfig, nil)
}

// SystemTopics returns the topics that a broker uses itself.
func (c Client) SystemTopics(ctx context.Context) ([]string, error) {
	list, err := query[protocol.TopicList](ctx, c, protocol.CodeGetSystemTopicListFromBroker, nil)
	return list.TopicList, err
}

// TopicStats returns the offset range of each queue of a topic on one broker.
func (c Client) TopicStats(ctx context.Context, topic string) (protocol.TopicStatsTable, error) {
	return query[protocol.TopicStatsTable](ctx, c, protocol.CodeGetTopicStatsInfo, &protocol.TopicRequestHeader{Topic: topic})
}

// ConsumeQueue returns entries of a consume queue.
func (c Client) ConsumeQueue(ctx context.Context, h *protocol.QueryConsumeQueueRequestHeader) (protocol.ConsumeQueueBody, error) {
	return query[protocol.ConsumeQueueBody](ctx, c, protocol.CodeQueryConsumeQueue, h)
}

// MinOffset returns the offset of the oldest message of a queue.
func (c Client) MinOffset(ctx context.Context, h *protocol.TopicQueueRequestHeader) (int64, error) {
	return c.queryOffset(ctx, protocol.CodeGetMinOffset, h)
}

// MaxOffset returns the offset after the last message of a queue that consumers can read.
func (c Client) MaxOffset(ctx context.Context, h *protocol.TopicQueueRequestHeader) (int64, error) {
	return c.queryOffset(ctx, protocol.CodeGetMaxOffset, h)
}

// SearchOffset returns the offset of the first message of a queue that was stored at or after a time.
func (c Client) SearchOffset(ctx context.Context, h *protocol.SearchOffsetRequestHeader) (int64, error) {
	return c.queryOffset(ctx, protocol.CodeSearchOffsetByTimestamp, h)
}

func (c Client) queryOffset(ctx context.Context, code protocol.RequestCode, header protocol.Header) (int64, error) {
	var result protocol.OffsetResponseHeader
	_, err := c.queryHeader(ctx, code, header, &result)
	return result.Offset, err
}

// ColdReads returns the state of flow control for reads of cold data, or nil if the broker has none.
func (c Client) ColdReads(ctx context.Context) (*protocol.ColdReadInfo, error) {
	return queryOptional[*protocol.ColdReadInfo](ctx, c, protocol.CodeGetColdDataFlowCtrInfo, nil)
}

// CheckRocksDB makes a broker compare its consume queue files with their copies in RocksDB.
func (c Client) CheckRocksDB(
	ctx context.Context, h *protocol.CheckRocksDBCQWriteProgressRequestHeader,
) (protocol.CheckRocksDBResult, error) {
	return query[protocol.CheckRocksDBResult](ctx, c, protocol.CodeCheckRocksDBCQWriteProgress, h)
}
