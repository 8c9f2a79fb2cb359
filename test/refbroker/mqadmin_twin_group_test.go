//go:build java

package refbroker_test

import (
	"os"
	"path/filepath"
	"strings"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// Groups that were never online, that have a member, and that had one; the later ones
// also on brokers that leave it to the members to reset offsets.
func groupTwins(w *twins) {
	file := filepath.Join(w.t.TempDir(), "groups.json")
	if err := os.WriteFile(file, []byte(`[{"groupName":"TwinListed","retryMaxTimes":3}]`), 0o600); err != nil {
		w.t.Fatal(err)
	}

	for _, line := range []string{
		"updateTopic -c DefaultCluster -t TwinStock -r 2 -w 2",
		"sendMessage -t TwinStock -p one -b broker-a -i 0",
		"sendMessage -t TwinStock -p two -b broker-a -i 0",
		"sendMessage -t TwinStock -p three -b broker-b -i 1",
		"updateSubGroup -c DefaultCluster -g TwinLate",
		"updateSubGroup -c DefaultCluster -g TwinCopy",
		"updateTopic -c DefaultCluster -t %RETRY%TwinCopy",  // without it, only our consumerProgress would list the group
		"updateTopic -b MASTER -t %RETRY%TwinPop_TwinStock", // of a group that pops
	} {
		w.run(line)
	}

	w.same([]twin{
		{line: "updateSubGroup -b MASTER -g TwinShop"},
		{line: `updateSubGroup -c DefaultCluster -g TwinShop -r 5 -o true -p {"type":"EXPONENTIAL",` +
			`"exponentialRetryPolicy":{"max":60000}}`, sorted: true},
		{line: `updateSubGroup -b MASTER -g TwinListed -s false -m true -d true -q 2 -i 1 -w 0 -a false -p ` +
			`{"customizedRetryPolicy":{"next":[1000,5000]}}`},
		{line: "getConsumerConfig -g TwinShop", sorted: true},
		{line: "updateSubGroupList -b MASTER -f " + file},
		{line: "setConsumeMode -b MASTER -t TwinStock -g TwinCopy -m POP -q 2"},
		{line: "setConsumeMode -c DefaultCluster -t TwinStock -g TwinCopy -m PULL", sorted: true},
		{line: "deleteSubGroup -b MASTER -g TwinListed -r true", before: "updateSubGroup -b MASTER -g TwinListed"},
		{line: "consumerProgress -g TwinShop -t TwinStock"},
		{line: "consumerProgress -g TwinShop -t TwinStock -s true -c DefaultCluster"},
		{line: "resetOffsetByTime -g TwinShop -t TwinStock -s 0", sorted: true},
		{line: "resetOffsetByTime -g TwinShop -t TwinStock -s now -f false", sorted: true, hide: `\d{13}`},
		{line: "skipAccumulatedMessage -g TwinShop -t TwinStock", sorted: true},
		{line: "resetOffsetByTime -g TwinShop -t TwinStock -s 2024-02-29#12:00:00:000 -b MASTER -q 0 -o 1"},
	})

	leave := w.join("TwinShop", "TwinLate")
	w.same([]twin{
		{line: "consumerProgress -g TwinShop"},
		{line: "consumerProgress -g TwinShop -s true"},
		{line: "consumerProgress -g TwinShop -t TwinStock"},
		{line: "consumerProgress", sorted: true},
		{line: "consumerConnection -g TwinEverybody -b MASTER"},
		{line: "consumerConnection -g TwinShop", hide: `127\.0\.0\.1:\d+ *`},
		{line: "consumerConnection -g TwinShop -b MASTER"},
		{line: "consumerStatus -g TwinShop -i 10.0.0.7@twin", sorted: true},
		{line: "producerConnection -g TwinTill -t TwinStock", hide: `127\.0\.0\.1:\d+ *`},
		{line: "producer -b MASTER", hide: `lastUpdateTimestamp=\d+`, sorted: true},
		{line: "cloneGroupOffset -s TwinShop -d TwinCopy -t TwinStock"},
		{line: "consumerProgress -g TwinCopy -t TwinStock"},
		{line: "statsAll -t TwinStock", sampled: true, hide: `\d+\.\d\d`, sorted: true},
	})

	w.run("updateBrokerConfig -c DefaultCluster -k useServerSideResetOffset -v false")
	w.same([]twin{
		{line: "resetOffsetByTime -g TwinLate -t TwinStock -s 0", sorted: true},
		{line: "skipAccumulatedMessage -g TwinLate -t TwinStock", sorted: true},
	})
	leave()
	back := "resetOffsetByTime -g TwinLate -t TwinStock -s 0"
	w.same([]twin{
		{line: "consumerProgress", sorted: true},
		{line: "consumerProgress -g TwinShop -s true"},
		{line: back, before: back, sorted: true},
		{line: "resetOffsetByTime -g TwinLate -t TwinStock -s now -f false", before: back, sorted: true, hide: `\d{13}`},
		{line: "skipAccumulatedMessage -g TwinLate -t TwinStock", before: back, sorted: true},
		{line: "deleteSubGroup -c DefaultCluster -g TwinLate -r true", before: "updateSubGroup -b MASTER -g TwinLate", sorted: true},
	})

	w.run("updateBrokerConfig -c DefaultCluster -k useServerSideResetOffset -v true")
}

// join makes a member of consumer groups that says what a real one would, and always
// the same; it produces for TwinTill as well.
func (w *twins) join(groups ...string) (leave func()) {
	w.t.Helper()
	member := remoting.NewClient(remoting.ClientOptions{Timeout: harness.Timeout})
	w.t.Cleanup(member.Close)
	subscriptions := []protocol.SubscriptionData{
		{Topic: "TwinStock", SubString: "red || blue", TagsSet: []string{"red", "blue"}, ExpressionType: protocol.ExpressionTag},
	}
	member.Handle(protocol.CodeGetConsumerRunningInfo, func(r *remoting.Request) {
		resp := r.Response()
		resp.Body = protocol.Marshal(&protocol.ConsumerRunningInfo{
			Properties:      map[string]string{"PROP_CONSUME_TYPE": "CONSUME_PASSIVELY", "PROP_CONSUMER_START_TIMESTAMP": "1700000000000"},
			SubscriptionSet: subscriptions,
			MQTable: map[protocol.MessageQueue]protocol.ProcessQueueInfo{
				{Topic: "TwinStock", BrokerName: "broker-a"}: {CommitOffset: 1, CachedMsgCount: 2,
					LastPullTimestamp: 1700000000000},
				{Topic: "TwinStock", BrokerName: "broker-b", QueueID: 1}: {Locked: true},
			},
			MQPopTable: map[protocol.MessageQueue]protocol.PopProcessQueueInfo{
				{Topic: "TwinStock", BrokerName: "broker-b"}: {WaitAckCount: 3},
			},
			StatusTable: map[string]protocol.ConsumeStatus{"TwinStock": {PullRT: 1.5, ConsumeOKTPS: 20.25, ConsumeFailedMsgs: 4}},
		})

		r.Reply(resp)
	})

	beat := protocol.HeartbeatData{ClientID: "10.0.0.7@twin", ProducerDataSet: []protocol.ProducerData{{GroupName: "TwinTill"}}}
	for _, group := range groups {
		beat.ConsumerDataSet = append(beat.ConsumerDataSet, protocol.ConsumerData{
			GroupName: group, ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING",
			ConsumeFromWhere: "CONSUME_FROM_FIRST_OFFSET", SubscriptionDataSet: subscriptions,
		})
	}

	beat.ConsumerDataSet = append(beat.ConsumerDataSet, protocol.ConsumerData{
		GroupName: "TwinEverybody", ConsumeType: "CONSUME_ACTIVELY", MessageModel: "BROADCASTING",
		ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
	})
	const oldest = 63 // V3_1_8, which clients in C++ say they are
	masters := strings.Fields(strings.NewReplacer(w.places...).Replace("MASTER OTHER"))
	for _, addr := range masters {
		resp, err := member.Invoke(w.t.Context(), addr, &protocol.Command{
			Code: protocol.CodeHeartBeat, Language: protocol.LanguageCPP, Version: oldest, Body: protocol.Marshal(&beat),
		})
		if err != nil || resp.Status != protocol.RespSuccess {
			w.t.Fatalf("heartbeat: %v %v", resp, err)
		}
	}

	return func() {
		member.Close()
		for _, addr := range masters {
			for !strings.Contains(w.run("consumerConnection -g "+groups[0]+" -b "+addr), "CONSUMER_NOT_ONLINE") {
				if w.t.Context().Err() != nil {
					return
				}
			}
		}
	}
}
