package main

import (
	"os"
	"path/filepath"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
)

// TestTopics runs the topic and name server commands against two masters. Each step depends on the previous
// ones.
func TestTopics(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{
		Brokers: 2, NameServer: map[string]string{"orderMessageEnable": "true"}, Broker: map[string]string{
			"autoCreateSubscriptionGroup": "false",
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	file := filepath.Join(t.TempDir(), "topics.json")
	if err := os.WriteFile(file, []byte(`[{"topicName":"Listed","readQueueNums":1,"writeQueueNums":1}]`), 0o644); err != nil {
		t.Fatal(err)
	}

	brokers := cluster.Brokers()
	fill(t, cluster.NameServer(), 2)
	transcript(t, cluster.NameServer(), []string{"FIRST", brokers[0].Addr, "SECOND", brokers[1].Addr, "FILE", file}, topicScript)
}

// A topic may be in several clusters.
func TestClustersOfTopic(t *testing.T) {
	t.Parallel()
	names := fakeNode(t, map[protocol.RequestCode]any{protocol.CodeGetRouteInfoByTopic: &protocol.TopicRouteData{
		BrokerDatas: []protocol.BrokerData{
			{Cluster: "west", BrokerName: "a"}, {Cluster: "east", BrokerName: "b"}, {Cluster: "west", BrokerName: "c"},
		},
	}})
	transcript(t, names, nil, []step{{"topicClusterList -t Orders", 0, exactly("east\nwest\n")}})
}

var topicScript = []step{
	{"updateTopic -b FIRST -t Orders -r 4 -w 3 -a +message.type=FIFO", 0, exactly("create topic to FIRST success.\n" +
		"TopicConfig [topicName=Orders, readQueueNums=4, writeQueueNums=3, perm=RW-, topicFilterType=SINGLE_TAG, " +
		"topicSysFlag=0, order=false, attributes={+message.type=FIFO}]\n")},
	{"updateTopic -c DefaultCluster -t Orders -r 2 -w 2 -o true -u true -s true", 0,
		exactly("create topic to FIRST success.\ncreate topic to SECOND success.\n" +
			"set cluster orderConf. isOrder=true, orderConf=[broker-a:2;broker-b:2]\n" +
			"TopicConfig [topicName=Orders, readQueueNums=2, writeQueueNums=2, perm=RW-, topicFilterType=SINGLE_TAG, " +
			"topicSysFlag=3, order=true, attributes={}]\n")},
	{"updateTopic -b SECOND -t Orders -w 1 -p 4 -o true", 0,
		exactly("set broker orderConf. isOrder=true, orderConf=[broker-b:1]\ncreate topic to SECOND success.\n" +
			"TopicConfig [topicName=Orders, readQueueNums=8, writeQueueNums=1, perm=R--, topicFilterType=SINGLE_TAG, " +
			"topicSysFlag=0, order=true, attributes={}]\n")},
	{"updateTopic -b FIRST -t Orders -p 8", 2, "permission 8"},
	{"updateTopic -b FIRST -t Orders -a queue.type=BatchCQ", 2, "queue.type=BatchCQ changes no attribute"},
	{"updateTopic -b FIRST -t Orders -a +queue.type=BatchCQ", 1, "responded with SYSTEM_ERROR"},
	{"updateTopic -c Elsewhere -t Orders", 1, "no cluster Elsewhere"},

	{"updateOrderConf -t Orders -m get", 0, exactly("get orderConf success. topic=[Orders], orderConf=[broker-a:2;broker-b:1] \n")},
	{"updateOrderConf -t Orders -m put -v broker-a:2", 0,
		exactly("update orderConf success. topic=[Orders], orderConf=[broker-a:2]\n")},
	{"updateOrderConf -t Orders -m put", 2, "-v is missing"},
	{"updateOrderConf -t Orders -m post", 2, "want put, get or delete"},

	{"topicRoute -t Orders", 0,
		`(?s)^{\n\t"brokerDatas":\[\n\t\t{\n\t\t\t"brokerAddrs":{0:"FIRST"\n\t\t\t},\n\t\t\t"brokerName":"broker-a",\n.*` +
			`\n\t"filterServerTable":{},\n\t"orderTopicConf":"broker-a:2",\n\t"queueDatas":\[\n.*\n}\n$`},
	{"updateOrderConf -t Orders -m delete", 0, exactly("delete orderConf success. topic=[Orders]\n")},
	{"updateOrderConf -t Orders -m get", 1, "responded with QUERY_NOT_FOUND"},

	{"updateTopicPerm -b SECOND -t Orders -p 4", 0, exactly("new perm equals to the old one!\n")},
	{"updateTopicPerm -b SECOND -t Orders -p 2", 0, exactly("update topic perm from 4 to 2 in SECOND success.\n" +
		"TopicConfig [topicName=Orders, readQueueNums=8, writeQueueNums=1, perm=-W-, topicFilterType=SINGLE_TAG, " +
		"topicSysFlag=0, order=true, attributes={}].\n")},
	{"updateTopicPerm -c DefaultCluster -t Orders -p 4", 0,
		exactly("update topic perm from 6 to 4 in FIRST success.\nupdate topic perm from 2 to 4 in SECOND success.\n")},
	{"updateTopicPerm -b 127.0.0.1:1 -t Orders -p 4", 1, "no master there has topic Orders"},
	{"updateTopicPerm -t Orders -p 4", 2, "give -b or -c"},
	{"topicRoute -t Orders -l", 0, `^#ClusterName {34}#BrokerName {22}#BrokerAddrs {39}#ReadQueue #WriteQueue #Perm\n` +
		`DefaultCluster {32}broker-a {25}{0=FIRST} {32}2 {10}2 {11}4 {4}\n` +
		`DefaultCluster {32}broker-b {25}{0=SECOND} {32}8 {10}1 {11}4 {4}\n-{158}\nTotal: {40}2 {83}10 {9}3 {16}\n$`},

	{"updateTopic -b FIRST -t %RETRY%pops_Orders -r 1 -w 1", 0, "success"}, // as when a message comes again to a group that pops
	{"consumerProgress -g pops -t Orders", 0, `(?m)^Orders +broker-a +0 +(?s:.*)^Orders +broker-b +0 +`},
	{"updateSubGroup -b SECOND -g alone", 0, "success"},
	{"getConsumerConfig -g alone", 0, `^=+DefaultCluster:broker-b=+\ngroupName +=  alone\n`},
	{"getConsumerConfig -g nobody", 1, "no broker has consumer group nobody"},
	{"statsAll -t Missing", 1, "no topic Missing"},

	{"updateTopicList -b FIRST -f FILE", 0,
		exactly("submit batch of topic config to FIRST success, please check the result later.\n")},
	{"updateTopicList -b FIRST -f FILE.gone", 1, "reading the list: "},
	{"topicStatus -t Listed", 0,
		`^#Broker Name {22}#QID  #Min Offset {11}#Max Offset {13}#Last Updated\nbroker-a {26}0 {5}0 {21}0 {23}\n\n` +
			`Topic Put TPS: 0\.0\n$`},
	{"topicStatus -t broker-a -c DefaultCluster", 1, "responded with TOPIC_NOT_EXIST"}, // which broker-b says
	{"topicClusterList -t Listed", 0, exactly("DefaultCluster\n")},
	{"topicList", 0, `(?m)^Listed\nOFFSET_MOVED_EVENT\nOrders$`},
	{"topicList -c", 0, `(?m)^#Cluster Name {9}#Topic {44}#Consumer Group {33}\n(?s:.*)^DefaultCluster {8}Listed {124}$`},
	{"allocateMQ -t Listed -i a,b", 0,
		exactly(`{"result":{"a":[{"brokerName":"broker-a","queueId":0,"topic":"Listed"}],"b":[]}}` + "\n")},
	{"deleteTopic -c DefaultCluster -t Orders", 0,
		exactly("delete topic [Orders] from cluster [DefaultCluster] success.\ndelete topic [Orders] from NameServer success.\n")},
	{"topicRoute -t Orders", 1, "responded with TOPIC_NOT_EXIST"},

	{"updateKvConfig -s shop -k door -v open", 0, exactly("create or update kv config to namespace success.\n")},
	{"deleteKvConfig -s shop -k door", 0, exactly("delete kv config from namespace success.\n")},
	{"wipeWritePerm -b broker-b", 0, `^wipe write perm of broker\[broker-b\] in name server\[NAMES\] OK, [1-9]\d*\n$`},
	{"topicRoute -t SELF_TEST_TOPIC -l", 0, `(?m)^DefaultCluster +broker-b .* 4 {4}$`},
	{"addWritePerm -b broker-b", 0, `^add write perm of broker\[broker-b\] in name server\[NAMES\] OK, [1-9]\d*\n$`},
	{"updateNamesrvConfig -k orderMessageEnable -v false", 0,
		exactly("update name server config success![NAMES]\norderMessageEnable : false\n")},
	{"getNamesrvConfig", 0, `^={12}NAMES={12}\n(?s:.*)\norderMessageEnable {32}=  false\n`},
	{"wipeWritePerm -b broker-b -n NAMES;127.0.0.1:1", 1,
		`OK, \d+\nwipe write perm of broker\[broker-b\] in name server\[127.0.0.1:1\] Failed\nmqadmin: request to 127.0.0.1:1`},
	{"addBroker -c FIRST -b broker.conf", 1, "responded with REQUEST_CODE_NOT_SUPPORTED"},
	{"removeBroker -c FIRST -b DefaultCluster:broker-a:0", 1, "responded with REQUEST_CODE_NOT_SUPPORTED"},
	{"removeBroker -c FIRST -b broker-a", 2, "want CLUSTER:BROKER:ID"},
}
