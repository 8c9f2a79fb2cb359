package admin

import (
	"context"

	"rmqbench/refbroker/protocol"
)

// ControllerMetadata returns a controller's view of its Raft group. All other controller requests but Config must go
// to the leader, or they yield RespControllerNotLeader.
func (c Client) ControllerMetadata(ctx context.Context) (protocol.GetMetaDataResponseHeader, error) {
	var result protocol.GetMetaDataResponseHeader
	_, err := c.queryHeader(ctx, protocol.CodeControllerGetMetadataInfo, nil, &result)
	return result, err
}

// ReplicaInfo returns the master and the SyncStateSet of a broker name.
func (c Client) ReplicaInfo(ctx context.Context, broker string) (master protocol.GetReplicaInfoResponseHeader, set protocol.SyncStateSet, err error) {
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
