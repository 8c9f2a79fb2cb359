package wire

import "rmqbench/refbroker/protocol"

// header returns the request header that names q.
func (q target) header() *protocol.TopicQueueRequestHeader {
	return &protocol.TopicQueueRequestHeader{Topic: q.Topic, QueueID: q.QueueID, BrokerName: q.BrokerName}
}

func commitCommand(group string, q protocol.MessageQueue, at int64) *protocol.Command {
	return protocol.NewRequest(protocol.CodeUpdateConsumerOffset, &protocol.UpdateConsumerOffsetRequestHeader{
		ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, CommitOffset: at, BrokerName: q.BrokerName,
	})
}
