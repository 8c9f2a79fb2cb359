package main

import (
	"regexp"
	"slices"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
)

// TestBrokers runs the broker, cluster and controller commands against a master with a slave. Each step depends
// on the previous ones.
func TestBrokers(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Slaves: 1, Controllers: 1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	places := []string{"MASTER", "", "SLAVE", "", "CONTROLLER", ""}
	for _, n := range cluster.Brokers() {
		places[slices.Index([]bool{true, false}, n.Master)*2+1] = n.Addr
	}

	master, slave := places[1], places[3]
	await(t, "clusterList -n "+cluster.NameServer(), slave) // it registers on its own
	settings, _ := execute(t, "getBrokerConfig -b "+master)
	places[5] = regexp.MustCompile(`(?m)^controllerAddr +=  (.+)$`).FindStringSubmatch(settings)[1]
	fill(t, cluster.NameServer(), 2)
	transcript(t, cluster.NameServer(), places, brokerScript)
}

var brokerScript = []step{
	{"clusterList", 0,
		`(?m)^DefaultCluster +broker-a +0 +MASTER +V5_3_2 +\d+\.\d\d\(0,0ms\) +\d+\.\d\d\(0,0ms\|0,0ms\) +\d+-0\(0\.0w, 0\.0, ` +
			`0\.0\) +\d+  \d+\.\d\d +0\.\d{4} +true$`},
	{"clusterList -m", 0, `^#Cluster Name .*\nDefaultCluster    broker-a (?: +0){4}\nDefaultCluster    broker-a (?: +0){4}\n$`},
	{"clusterList -c Elsewhere", 1, `the name servers know no cluster Elsewhere`},
	{"brokerStatus -b MASTER", 0, `(?m)^brokerActive                    : true$`},
	{"brokerStatus -c DefaultCluster", 0, `(?m)^SLAVE +brokerActive                    : false$`},
	{"brokerStatus", 2, `give one of -b and -c`},

	{"sendMsgStatus -b broker-a -c 1 -s 10", 0,
		`^rt=\d+ms, SendResult=SendResult \[sendStatus=SEND_OK, msgId=[0-9A-F]{32}, offsetMsgId=[0-9A-F]{32}, ` +
			`messageQueue=MessageQueue \[topic=broker-a, brokerName=broker-a, queueId=0\], queueOffset=3, recallHandle=null\]\n$`},
	{"queryCq -t broker-a -q 0 -i 1 -c 1", 0, `^Queue data: \nmax: [234], min: 0\n=+\nidx: 1\n` +
		`ConsumeQueueData{physicOffset=\d+, physicSize=\d+, tagsCode=0, extendDataJson='null', bitMap='null', eval=false, ` +
		`msg='null'}\n=+\n$`},
	{"brokerConsumeStats -b MASTER", 0, `^#Topic +#Group .*\n\nDiff Total: 0\n$`},
	{"cleanExpiredCQ", 0, `^success\n$`},
	{"deleteExpiredCommitLog -b MASTER", 0, `^success\n$`},
	{"cleanUnusedTopic -c DefaultCluster", 0, `^success\n$`},
	{"checkRocksdbCqWriteProgress -c DefaultCluster", 1, `^broker-a check error, please check log\.\.\. errInfo: `},

	{"updateBrokerConfig -c DefaultCluster -k fileReservedTime -v 3", 0, `^update broker config success, MASTER\n$`},
	{"updateBrokerConfig -c DefaultCluster -a true -k fileReservedTime -v 4", 0,
		`^update broker config success, (MASTER|SLAVE)\nupdate broker config success, (MASTER|SLAVE)\n$`},
	{"updateBrokerConfig -b MASTER -k brokerPermission -v 8", 2, `brokerPermission`},
	{"updateBrokerConfig -b MASTER -k fileReservedTimes -v 5", 1, `^mqadmin: MASTER responded .*fileReservedTimes: not a setting`},
	{"updateBrokerConfig -b MASTER -k fileReservedTime -v 04", 1, exactly("mqadmin: MASTER has fileReservedTime=4, not 04\n")},
	{"updateBrokerConfig -b MASTER -k messageDelayLevel -v 1s", 1,
		`^mqadmin: MASTER responded .*messageDelayLevel does not change at run time`},
	{"getBrokerConfig -c DefaultCluster", 0,
		`(?s)^=+Master: MASTER=+\n.*fileReservedTime                                  =  4\n.*\n\n` +
			`=+My Master: MASTER=+Slave: SLAVE=+\n`},
	{"updateColdDataFlowCtrGroupConfig -b MASTER -g shop -v 10", 0, `^updateColdDataFlowCtrGroupConfig success, MASTER\n$`},
	{"updateColdDataFlowCtrGroupConfig -b MASTER -g shop -v 10MB", 2, `-v 10MB: want a whole number`},
	{"getColdDataFlowCtrInfo -b MASTER", 0,
		"^ =+MASTER=+\n{\n\t\"cgColdReadThreshold\":3145728,\n\t\"configTable\":{\n\t\t\"shop\":10\n\t},\n" +
			"\t\"globalAcc\":0,\n\t\"globalColdReadThreshold\":104857600,\n\t\"runtimeTable\":{}\n}\n$"},
	{"removeColdDataFlowCtrGroupConfig -c DefaultCluster -g shop", 0, `^remove broker cold read threshold success, MASTER\n$`},
	{"setCommitLogReadAheadMode -b MASTER -m 0", 0,
		`^ =+MASTER=+\ncommitLog set readAhead mode rstStrset commitlog readahead mode success, mode: 0\n$`},
	{"setCommitLogReadAheadMode -b MASTER -m 2", 2, `want 0 or 1`},
	{"resetMasterFlushOffset -b SLAVE -o 5", 0, `^reset master flush offset to 5 success\n$`},

	{"haStatus -c DefaultCluster", 0,
		`^\n#MasterAddr\tMASTER\n#MasterCommitLogMaxOffset\t\d+\n#SlaveNum\t1\n#InSyncSlaveNum\t1\n#SlaveAddr .*\n` +
			`127.0.0.1:.* OK +\d+\n$`},
	{"haStatus -b SLAVE", 0,
		`^\n#MasterAddr\t127.0.0.1:\d+\n#CommitLogMaxOffset\t\d+\n#TransferSpeed\(KB/s\)\t\d+\.\d\d\n` +
			`#LastReadTime\t[-0-9]{10} [:0-9]{8},\d{3}\n`},
	{"getBrokerEpoch -b broker-a", 0, `^\n#clusterName\tDefaultCluster\n#brokerName\tbroker-a\n#brokerAddr\tMASTER\n#brokerId\t1\n` +
		`#Epoch: EpochEntry{epoch=1, startOffset=0, endOffset=\d{3,6}}\n\n#clusterName`},

	{"getControllerMetaData -a CONTROLLER", 0,
		`^\n#ControllerGroup\t\w+\n#ControllerLeaderId\tn0\n#ControllerLeaderAddress\tCONTROLLER\n#Peer:\tn0:`},
	{"updateControllerConfig -a CONTROLLER -k enableElectUncleanMaster -v true", 0,
		`^update controller config success!\[CONTROLLER\]\nenableElectUncleanMaster : true\n$`},
	{"getControllerConfig -a CONTROLLER", 0,
		`(?m)^=+CONTROLLER=+\n(?s:.*)^enableElectUncleanMaster                          =  true$`},
	{"getSyncStateSet -a 127.0.0.1:1;CONTROLLER -c DefaultCluster", 0,
		`^\n#brokerName\tbroker-a\n#MasterBrokerId\t1\n#MasterAddr\tMASTER\n#MasterEpoch\t1\n#SyncStateSetEpoch\t\d+\n` +
			`#SyncStateSetNums\t2\n\nInSyncReplica:\tReplicaIdentity{brokerName='broker-a', brokerId=1, brokerAddress='MASTER', ` +
			`alive=true}\n\nInSyncReplica:`},
	{"cleanBrokerMetadata -a CONTROLLER -bn broker-a", 2, `give -c or -l`},
	{"cleanBrokerMetadata -a CONTROLLER -bn broker-b -c DefaultCluster", 1,
		`^mqadmin: CONTROLLER responded with \w+_INVALID_CLEAN_BROKER_METADATA`},
	{"electMaster -a CONTROLLER -b 2 -bn broker-a -c DefaultCluster", 0,
		`^\n#ClusterName\tDefaultCluster\n#BrokerName\tbroker-a\n#BrokerMasterAddr\tSLAVE\n#MasterEpoch\t2\n` +
			`#SyncStateSetEpoch\t\d+\n\t#Broker\t1\tMASTER\n\t#Broker\t2\tSLAVE\n$`},
}

func TestIndentJSON(t *testing.T) {
	t.Parallel()

	route := protocol.BrokerData{Cluster: "c", BrokerAddrs: map[int64]string{0: "x:1", 1: "y:{2}"}}
	for _, c := range []struct{ got, want string }{
		{indentJSON(protocol.MarshalUnquoted(&route)), "{\n\t\"brokerAddrs\":{0:\"x:1\",1:\"y:{2}\"\n\t},\n" +
			"\t\"brokerName\":\"\",\n\t\"cluster\":\"c\",\n\t\"enableActingMaster\":false\n}"},
		{indentJSON([]byte(`{"list":["a\",",{}],"set":["a","b"]}`), "set"),
			"{\n\t\"list\":[\n\t\t\"a\\\",\",\n\t\t{}\n\t],\n\t\"set\":[\"a\",\"b\"]\n}"},
	} {
		if c.got != c.want {
			t.Errorf("got\n%s\nwant\n%s", c.got, c.want)
		}
	}
}
