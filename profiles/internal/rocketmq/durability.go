package rocketmq

import (
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

func (a *adapter) Tune(level target.Durability) (target.Tuning, error) {
	broker := map[string]string{"flushDiskType": "ASYNC_FLUSH"}
	replicated := level == target.Replicated
	if level == target.Fsync {
		broker["flushDiskType"] = "SYNC_FLUSH"
	}

	switch {
	case slices.ContainsFunc(a.spec.Nodes, func(n target.NodeSpec) bool { return a.spec.UsesDLedger(&n) }): // always a majority
	case a.spec.Controllers() > 0 && replicated:
		broker["allAckInSyncStateSet"] = "true"
		broker["inSyncReplicas"] = "2"
		broker["minInSyncReplicas"] = "2"
	case a.spec.Controllers() > 0:
		broker["allAckInSyncStateSet"] = "false"
		broker["inSyncReplicas"] = "1"
	case replicated:
		broker["brokerRole"] = "SYNC_MASTER"
		broker["inSyncReplicas"] = "2"
	default:
		broker["brokerRole"] = "ASYNC_MASTER"
	}

	return target.Tuning{Broker: broker}, nil
}

// TuneClients sets no option, because the promise depends only on the brokers.
func (*adapter) TuneClients(target.Durability) (map[string]string, error) { return nil, nil }

func (a *adapter) Promise(broker map[string]string) target.Promise {
	hasNoSlave := len(a.replicasOf(a.spec.WithRole(target.RoleBroker)[0])) == 1
	return promiseOfMaster(broker, hasNoSlave)
}

// ObservedPromise assumes that a master has the slaves which its settings require.
func (*adapter) ObservedPromise(reported map[string]string) target.Promise {
	return promiseOfMaster(reported, false)
}

// promiseOfMaster expects the settings that a running master reports, which include its defaults.
func promiseOfMaster(broker map[string]string, hasNoSlave bool) target.Promise {
	if broker["flushDiskType"] == "" {
		return target.Promise{Note: i18n.Sprintf("no broker reports its settings")}
	}

	p := target.Promise{Level: target.Memory, Settings: map[string]string{}}
	cite := func(keys ...string) {
		for _, key := range keys {
			if value, ok := broker[key]; ok {
				p.Settings[key] = value
			}
		}
	}

	cite("flushDiskType")
	if SameValue(broker["flushDiskType"], "SYNC_FLUSH") {
		p.Level = target.Fsync
	}

	// It is false for a key that the broker does not report. 4.x has no keys for the number of replicas.
	isOne := func(key string) bool {
		n, err := strconv.Atoi(broker[key])
		return err == nil && n < 2
	}

	controlled := isTrue(broker, "enableControllerMode")
	canShrink := false
	switch {
	case hasNoSlave:
	case isTrue(broker, "enableDLegerCommitLog"):
		cite("enableDLegerCommitLog")
		p.Level = target.Replicated
	case controlled && isTrue(broker, "allAckInSyncStateSet"):
		cite("allAckInSyncStateSet", "minInSyncReplicas")
		p.Level = target.Replicated
		canShrink = isOne("minInSyncReplicas")
	case controlled || SameValue(broker["brokerRole"], "SYNC_MASTER"):
		cite("inSyncReplicas")
		if !isOne("inSyncReplicas") {
			p.Level = target.Replicated
			canShrink = isTrue(broker, "enableAutoInSyncReplicas") && isOne("minInSyncReplicas")
		}
	}

	if !controlled && !isTrue(broker, "enableDLegerCommitLog") {
		cite("brokerRole")
	}
	if canShrink {
		p.Note = i18n.Sprintf("while no slave is in sync, the master acknowledges alone")
	}
	return p
}
