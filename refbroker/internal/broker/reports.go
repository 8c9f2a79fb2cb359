package broker

import (
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// reports answers the questions of mqadmin about traffic, progress and clients. It changes
// nothing.
type reports struct {
	*core
	pools *pools
}

// handlers are the requests for reports, by code.
func (rp *reports) handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeGetBrokerRuntimeInfo:        rp.runtimeInfo,
		protocol.CodeViewBrokerStatsData:         rp.brokerStats,
		protocol.CodeGetTopicStatsInfo:           rp.topicStats,
		protocol.CodeGetConsumeStats:             rp.consumeStats,
		protocol.CodeGetBrokerConsumeStats:       rp.brokerConsumeStats,
		protocol.CodeQueryConsumeTimeSpan:        rp.consumeTimeSpan,
		protocol.CodeQueryTopicConsumeByWho:      rp.whoConsumes,
		protocol.CodeQueryTopicsByConsumer:       rp.topicsOfGroup,
		protocol.CodeQuerySubscriptionByConsumer: rp.subscriptionOfGroup,
		protocol.CodeQueryCorrectionOffset:       rp.correctionOffsets,
		protocol.CodeQueryConsumeQueue:           rp.consumeQueue,
		protocol.CodeGetConsumerConnectionList:   rp.consumerConnections,
		protocol.CodeGetProducerConnectionList:   rp.producerConnections,
		protocol.CodeGetAllProducerInfo:          rp.allProducers,
	}
}
