//go:build java

package refbroker_test

import "testing"

// Java's mqadmin looks at a master with its slave, and at replicas under a
// controller, one of which it makes master in place of the other.
func TestMqadminReplication(t *testing.T) {
	t.Parallel()
	a := startAdmin(t)
	all := func(words ...string) []string { return words }

	master, slave := newPair(t, nil, nil)
	m := master.start(false)
	s := slave.start(false)
	m.awaitSlave()
	a.want(all("#MasterAddr\t"+m.addr, "#SlaveNum\t1\n", "#InSyncSlaveNum\t1\n", " OK "), "haStatus", "-n", "127.0.0.1:1",
		"-b", m.addr)
	a.want(all("#MasterAddr\t127.0.0.1:", "#CommitLogMaxOffset"), "haStatus", "-n", "127.0.0.1:1", "-b", s.addr)

	conf, addrs := controllerConf(t, 1)
	goNode(t, "controller", conf[0])
	r := newReplicaSet(t, addrs, false, false)
	r.start()
	leader := r.awaitInSync()
	ns := r.nameServer
	a.want(all("#SyncStateSetNums\t2", r.dirs[leader].addr), "getSyncStateSet", "-a", addrs[0], "-b", "broker-a")
	a.want(all("#clusterName\tDefaultCluster", "#brokerName\tbroker-a", "epoch=1, startOffset=0"), "getBrokerEpoch", "-n",
		ns, "-b", "broker-a")
	a.want(all("#BrokerMasterAddr\t"+r.dirs[1-leader].addr), "electMaster", "-a", addrs[0], "-b", "2", "-bn", "broker-a",
		"-c", "DefaultCluster")
	if got := r.awaitInSync(); got == leader {
		t.Error("the master is still the same")
	}
	a.await("epoch=2", "getBrokerEpoch", "-n", ns, "-b", "broker-a")
}
