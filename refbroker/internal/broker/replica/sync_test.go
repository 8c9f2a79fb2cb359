package replica

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/peers"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestOldMasterWithoutItsStore: a new master takes no tables from the old one if that has lost its
// store, and begun again at the same address.
func TestOldMasterWithoutItsStore(t *testing.T) {
	t.Parallel()

	g := brokertest.StartGroup(t)
	p := startWith(t, g.ReplicaConfig())
	empty := startWith(t, g.ReplicaConfig(func(c *config.Config) { c.BrokerName = "broker-e" }))
	p.Send("T", 0, "m", "")
	eventually.True(t, "the message", func() bool { return p.b.store.MaxOffset("T", 0) == 1 })
	u := p.b.replica.slave
	u.Role.Master().SetVerified(empty.b.Addr())
	u.syncFromOldMaster()
	if p.b.tables.Topics.Get("T") == nil || p.b.store.MaxOffset("T", 0) != 1 {
		t.Errorf("the new master has topic %v, and %d messages", p.b.tables.Topics.Get("T"), p.b.store.MaxOffset("T", 0))
	}
}

// TestForeignMaster: a slave copies nothing from the master of another group. If only
// the address of the master seems wrong, the slave starts.
func TestForeignMaster(t *testing.T) {
	t.Parallel()

	names := brokertest.StartNameServer(t)
	master := startConnected(t, brokertest.WithNameServer(names, brokertest.OwnAddress(t)))
	eventually.True(t, "the name server knows it", func() bool {
		return master.b.registrar.RegisteredMaster(t.Context()) != ""
	})

	master.Send("T", 0, "m", "")

	// The broker registers as if it had another one's address by now.
	resp, err := master.Conn.Invoke(t.Context(), names.Addr().String(), &protocol.Command{
		Code: protocol.CodeRegisterBroker, Version: protocol.Version,
		Fields: brokertest.Fields("clusterName", "DefaultCluster", "brokerName", "gone", "brokerAddr", master.b.Addr(),
			"brokerId", "0", "haServerAddr", master.b.role.HAAddr()),
	})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatal(resp, err)
	}

	startConnected(t, brokertest.WithNameServer(names, func(c *config.Config) { c.BrokerName = "own" }))
	slaves := []*connectedBroker{
		startConnected(t, brokertest.WithNameServer(names, func(c *config.Config) {
			brokertest.AsSlave(c)
			c.BrokerName, c.HaMasterAddress = "own", master.b.role.HAAddr()
		})),
		startConnected(t, func(c *config.Config) {
			brokertest.AsSlave(c)
			c.BrokerClusterName, c.HaMasterAddress = "another", master.b.role.HAAddr()
		}),
		startConnected(t, brokertest.WithNameServer(names, func(c *config.Config) {
			brokertest.AsSlave(c)
			c.BrokerName = "gone"
		})),
	}

	for _, slave := range slaves {
		eventually.True(t, "the word that the master is another group's", func() bool {
			err := slave.b.replica.slave.connect(t.Context())
			return err != nil && strings.Contains(err.Error(), "is broker-t of cluster DefaultCluster, this slave is of ")
		})
	}

	time.Sleep(50 * time.Millisecond) // time for a wrong copy to happen

	for _, slave := range slaves {
		if end := slave.b.store.MaxPhysical(); end != 0 || slave.b.tables.Topics.Get("T") != nil {
			t.Errorf("the slave has copied %d bytes", end)
		}
	}
}

// sentPage is a master's response with the topics numbered from to to.
type sentPage struct{ version, total, from, to int }

// scriptedMaster responds with these pages, and records the start index of each request.
func scriptedMaster(t *testing.T, pages []sentPage, skips *[]string) string {
	s := remoting.NewServer(remoting.ServerOptions{})
	s.Handle(protocol.CodeGetAllTopicConfig, func(r *remoting.Request) {
		skip, _ := r.Fields.Get("topicSeq")
		p := pages[min(len(*skips), len(pages)-1)]
		*skips = append(*skips, strings.Clone(skip))
		var result protocol.Fields
		if p.total > 0 {
			result = brokertest.Fields("totalTopicNum", strconv.Itoa(p.total))
		}

		respond(r, result, &protocol.TopicConfigTable{
			DataVersion: protocol.DataVersion{Counter: int64(p.version)}, TopicConfigTable: brokertest.NumberedTopics(p.from, p.to),
		})
	})

	at, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return at.String()
}

func respond(r *remoting.Request, header protocol.Fields, page any) {
	r.Reply(&protocol.Command{Fields: header, Body: protocol.Marshal(page)})
}

// TestCopyPages: a slave puts the pages of a master together, and begins again if the table changes.
func TestCopyPages(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name  string
		pages []sentPage
		skips string
		want  int // topics, -1 for none taken
		err   error
	}{
		{"three pages", []sentPage{{1, 5, 0, 2}, {1, 5, 2, 4}, {1, 5, 4, 5}}, "0 2 4", 5, nil},
		{"an old master sends all", []sentPage{{1, 0, 0, 5}}, "0", 5, nil},
		{"a known version", []sentPage{{7, 5, 0, 2}}, "0", -1, nil},
		{"a new version", []sentPage{{1, 5, 0, 2}, {2, 4, 0, 2}, {2, 4, 0, 2}, {2, 4, 2, 4}}, "0 2 0 2", 4, nil},
		{"one less, and the version is late", []sentPage{{1, 4, 0, 2}, {1, 3, 3, 4}, {2, 3, 0, 3}}, "0 2 0", 3, nil},
		{"no progress", []sentPage{{1, 4, 0, 2}}, "0 2 0 2 0 2 0 2 0 2", -1, errChanged},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			var skips []string
			addr := scriptedMaster(t, tc.pages, &skips)
			got := -1
			client := peers.Client{Client: remoting.NewClient(remoting.ClientOptions{})}
			defer client.Close()

			table := pagedTable[protocol.TopicConfigTable]{
				code:       protocol.CodeGetAllTopicConfig,
				hasVersion: func(v meta.Versions) bool { return v.Data.Counter == 7 },
				len:        func(f *protocol.TopicConfigTable) int { return len(f.TopicConfigTable) },
				apply:      func(f *protocol.TopicConfigTable) { got = len(f.TopicConfigTable) },
			}

			err := table.sync(t.Context(), client, addr)
			if got != tc.want || !errors.Is(err, tc.err) || strings.Join(skips, " ") != tc.skips {
				t.Errorf("%d topics, %v, asked for the pages after %v", got, err, skips)
			}
		})
	}
}

// TestOlderIn: a new slave does not take a response without messages for the end of the queue.
func TestOlderIn(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		code             protocol.ResponseCode
		next, most, want int64
	}{
		{protocol.RespPullNotFound, 7, 7, store.NoLimit},
		{protocol.RespPullNotFound, 7, 9, 7}, // it cannot read its disk
		{protocol.RespPullOffsetMoved, 8, 9, 8},
		{protocol.RespPullOffsetMoved, 0, 0, store.NoLimit},
	} {
		resp := &protocol.Command{Status: row.code, Fields: brokertest.Fields("suggestWhichBrokerId", "0", "minOffset", "0",
			"nextBeginOffset", number(row.next), "maxOffset", number(row.most))}
		if _, next, err := decodeCompacted(resp, 7); next != row.want || err != nil {
			t.Errorf("%+v: goes on at %d, %v", row, next, err)
		}
	}
}
