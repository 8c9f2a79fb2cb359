package admin

import (
	"context"

	"rmqbench/refbroker/protocol"
)

// ClusterInfo returns the brokers that are registered with a name server.
func (c Client) ClusterInfo(ctx context.Context) (protocol.ClusterInfo, error) {
	return query[protocol.ClusterInfo](ctx, c, protocol.CodeGetBrokerClusterInfo, nil)
}

// Route returns the route of a topic. An unknown topic yields RespTopicNotExist.
func (c Client) Route(ctx context.Context, topic string) (protocol.TopicRouteData, error) {
	return query[protocol.TopicRouteData](ctx, c, protocol.CodeGetRouteInfoByTopic,
		&protocol.GetRouteInfoRequestHeader{Topic: topic})
}

// Topics returns all topics that a name server knows, in no particular order.
func (c Client) Topics(ctx context.Context) ([]string, error) {
	list, err := query[protocol.TopicList](ctx, c, protocol.CodeGetAllTopicListFromNameServer, nil)
	return list.TopicList, err
}

// DeleteRoute removes a topic from a name server, for one cluster or, if cluster is empty, for all.
func (c Client) DeleteRoute(ctx context.Context, topic, cluster string) error {
	return c.exec(ctx, protocol.CodeDeleteTopicInNamesrv,
		&protocol.DeleteTopicFromNamesrvRequestHeader{Topic: topic, ClusterName: cluster}, nil)
}

// WipeWritePerm makes a broker's queues read-only in the routes, and returns the number of topics affected.
func (c Client) WipeWritePerm(ctx context.Context, broker string) (int32, error) {
	var result protocol.WipeWritePermOfBrokerResponseHeader
	_, err := c.queryHeader(ctx, protocol.CodeWipeWritePermOfBroker,
		&protocol.WipeWritePermOfBrokerRequestHeader{BrokerName: broker}, &result)
	return result.WipeTopicCount, err
}

// AddWritePerm undoes WipeWritePerm, and returns the number of topics affected.
func (c Client) AddWritePerm(ctx context.Context, broker string) (int32, error) {
	var result protocol.AddWritePermOfBrokerResponseHeader
	_, err := c.queryHeader(ctx, protocol.CodeAddWritePermOfBroker,
		&protocol.AddWritePermOfBrokerRequestHeader{BrokerName: broker}, &result)
	return result.AddTopicCount, err
}

// KV returns an entry of a name server's key-value store. A missing entry yields RespQueryNotFound.
func (c Client) KV(ctx context.Context, namespace, key string) (string, error) {
	var result protocol.GetKVConfigResponseHeader
	_, err := c.queryHeader(ctx, protocol.CodeGetKVConfig, kvHeader(namespace, key), &result)
	return result.Value, err
}

// PutKV sets an entry. Name servers do not replicate entries, so call it for each of them.
func (c Client) PutKV(ctx context.Context, namespace, key, value string) error {
	header := kvHeader(namespace, key)
	header.Value = protocol.Some(value)
	return c.exec(ctx, protocol.CodePutKVConfig, header, nil)
}

// DeleteKV deletes an entry. A missing entry is not an error.
func (c Client) DeleteKV(ctx context.Context, namespace, key string) error {
	return c.exec(ctx, protocol.CodeDeleteKVConfig, kvHeader(namespace, key), nil)
}

func kvHeader(namespace, key string) *protocol.KVConfigRequestHeader {
	return &protocol.KVConfigRequestHeader{Namespace: protocol.Some(namespace), Key: protocol.Some(key)}
}

// ControllerMetadata returns a controller's view of its Raft group. All other controller requests but Config must go
// to the leader, or they yield RespControllerNotLeader.
func (c Client) ControllerMetadata(ctx context.Context) (protocol.GetMetaDataResponseHeader, error) {
	var result protocol.GetMetaDataResponseHeader
	_, err := c.queryHeader(ctx, protocol.CodeControllerGetMetadataInfo, nil, &result)
	return result, err
}

// ReplicaInfo returns the master and the SyncStateSet of a broker name.
func (c Client) ReplicaInfo(
	ctx context.Context, broker string,
) (master protocol.GetReplicaInfoResponseHeader, set protocol.SyncStateSet, err error) {
	resp, err := c.queryHeader(ctx, protocol.CodeControllerGetReplicaInfo,
		&protocol.GetReplicaInfoRequestHeader{BrokerName: broker}, &master)
	if err == nil && len(resp.Body) > 0 {
		set, err = decodeBody[protocol.SyncStateSet](resp, nil)
	}
	return master, set, err
}

// SyncStateSets returns the replicas of the given broker names, with their addresses and liveness. Unknown names are
// left out.
func (c Client) SyncStateSets(ctx context.Context, brokers ...string) (map[string]protocol.ReplicasInfo, error) {
	info, err := decodeBody[protocol.BrokerReplicasInfo](c.Do(ctx,
		protocol.NewRequest(protocol.CodeControllerGetSyncStateData, nil).WithJSON(brokers)))
	return info.ReplicasInfoTable, err
}

// ElectMaster starts an election, and returns the new master and its group.
func (c Client) ElectMaster(ctx context.Context, h *protocol.ElectMasterRequestHeader) (
	master protocol.MasterInfo, group protocol.ElectMasterBody, err error) {
	group, err = decodeBody[protocol.ElectMasterBody](c.queryHeader(ctx, protocol.CodeControllerElectMaster, h, &master))
	return master, group, err
}

// CleanBrokerData makes the controllers forget replicas.
func (c Client) CleanBrokerData(ctx context.Context, h *protocol.CleanControllerBrokerDataRequestHeader) error {
	return c.exec(ctx, protocol.CodeCleanBrokerData, h, nil)
}
