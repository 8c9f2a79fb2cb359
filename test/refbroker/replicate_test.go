//go:build java

package refbroker_test

import (
	"fmt"
	"maps"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// TestReplicate has a slave copy a master that stores every kind of record, kills
// it, and has it copy more. Then it has to serve all that the master serves, byte
// for byte, with topics, groups and offsets, and its store has to be sound.
func TestReplicate(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name                  string
		javaMaster, javaSlave bool
	}{{name: "Go to Go"}, {name: "Java to Go", javaMaster: true}, {name: "Go to Java", javaSlave: true}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			replicate(t, row.javaMaster, row.javaSlave)
		})
	}
}

func replicate(t *testing.T, javaMaster, javaSlave bool) {
	t.Helper()

	master, slave := newPair(t, map[string]string{"brokerRole": "SYNC_MASTER", "inSyncReplicas": "2"}, nil)
	master.noAttributes = javaSlave
	m := master.start(javaMaster)
	s := slave.start(javaSlave)
	m.awaitSlave()
	l := newLedger()
	l.write(m)
	m.awaitSlave()
	if !javaSlave { // a Java slave copies the tables only once a minute
		s.awaitCopy(m)
	}

	m.mustCall(&protocol.Command{Code: protocol.CodeUpdateBrokerConfig, Body: []byte("inSyncReplicas=1\n")})
	s.stop(true)
	l.write(m)
	s = slave.start(javaSlave)
	m.awaitSlave()
	s.awaitCopy(m)
	s.stop(false)
	m.stop(false)
	s.verify()
	m.verify()
}

// newPair creates the store directories of a master and its slave.
func newPair(t *testing.T, both, ofMaster map[string]string) (master, slave *storeDir) {
	t.Helper()

	settings := map[string]string{
		"namesrvAddr": goNameServer(t), "slaveReadEnable": "true", "bindAddress": "0.0.0.0",
		"haSendHeartbeatInterval": "1000",
	}
	maps.Copy(settings, both)
	mine := maps.Clone(settings)
	maps.Copy(mine, ofMaster)
	master = newStoreDir(t, mine)
	settings["brokerRole"] = "SLAVE"
	settings["brokerId"] = "1"
	return master, newStoreDir(t, settings)
}

// awaitSlave waits until a slave is connected and has what the master has.
func (n *node) awaitSlave() {
	n.t.Helper()
	n.await(func() string {
		s := query[protocol.HARuntimeInfo](n, protocol.CodeGetBrokerHAStatus)
		if len(s.HAConnectionInfo) == 1 && s.HAConnectionInfo[0].SlaveAckOffset == s.MasterCommitLogMaxOffset {
			return ""
		}
		return "a slave that has everything"
	})
}

// awaitCopy waits until the slave serves what its master serves. A Java slave copies the master's tables once a
// minute.
func (n *node) awaitCopy(master *node) {
	n.t.Helper()
	eventually.NoError(n.t, func() error {
		if !n.hasTopicsOf(master) {
			return fmt.Errorf("%s slave lacks topics of its %s master\n%s", n, master, n.process.Output)
		}

		want := master.read()
		got := n.read()
		if n.java { // Java does not copy the forbidden table
			want.Forbidden = nil
			got.Forbidden = nil
		}

		d := differences(want, got)
		return harness.Expect(d == "", "%s slave serves (+) what its %s master does not (-):\n%s\n%s", n, master, shorten(d),
			n.process.Output)
	})
}

// hasTopicsOf reports whether the broker has the topics of another.
func (n *node) hasTopicsOf(other *node) bool {
	mine := query[protocol.TopicConfigTable](n, protocol.CodeGetAllTopicConfig).TopicConfigTable
	for name := range query[protocol.TopicConfigTable](other, protocol.CodeGetAllTopicConfig).TopicConfigTable {
		if _, ok := mine[name]; !ok {
			return false
		}
	}
	return true
}
