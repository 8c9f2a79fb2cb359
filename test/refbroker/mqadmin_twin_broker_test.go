//go:build java

package refbroker_test

// Left out is what never ends (clusterRT), and what cannot be done twice: electMaster and
// cleanBrokerMetadata.
func brokerTwins(w *twins) {
	const rates = `\d+\.\d\d|\d+-\d+\(`
	w.same([]twin{
		{line: "clusterList", hide: rates, sorted: true},
		{line: "clusterList -c DefaultCluster -m"},
		{line: "brokerStatus -c DefaultCluster", hide: `: .*`, sorted: true},
		{line: "sendMsgStatus -b broker-a -c 2 -s 20", hide: `rt=\d+|[0-9A-F]{32,}|queueOffset=\d+`},
		{line: "brokerConsumeStats -b MASTER"}, // a second call fails in the same JVM
		{line: "cleanExpiredCQ"},
		{line: "deleteExpiredCommitLog -b MASTER"},
		{line: "cleanUnusedTopic -c DefaultCluster"},

		{line: "updateBrokerConfig -b MASTER -k fileReservedTime -v 73"},
		{line: "updateBrokerConfig -c DefaultCluster -a true -k fileReservedTime -v 75", sorted: true},
		{line: "getBrokerConfig -b MASTER", sorted: true},
		{line: "getBrokerConfig -c DefaultCluster", sorted: true},
		{line: "updateColdDataFlowCtrGroupConfig -b MASTER -g TwinShop -v 10"},
		{line: "getColdDataFlowCtrInfo -c DefaultCluster", sorted: true},
		{line: "removeColdDataFlowCtrGroupConfig -c DefaultCluster -g TwinShop",
			before: "updateColdDataFlowCtrGroupConfig -c DefaultCluster -g TwinShop -v 10", sorted: true},
		{line: "setCommitLogReadAheadMode -b MASTER -m 0"},
		{line: "resetMasterFlushOffset -b SLAVE -o 5"},

		{line: "haStatus -b SLAVE", hide: rates},
		{line: "haStatus -c DefaultCluster", hide: rates, sorted: true},
		{line: "getBrokerEpoch -b broker-a", sorted: true},
		{line: "getSyncStateSet -a CONTROLLER -b broker-a"},
		{line: "getSyncStateSet -a CONTROLLER -c DefaultCluster", sorted: true},
		{line: "getControllerMetaData -a CONTROLLER"},
		{line: "updateControllerConfig -a CONTROLLER -k enableElectUncleanMaster -v false"},
		{line: "getControllerConfig -a CONTROLLER", sorted: true},
	})

	w.run("updateTopic -b MASTER -t TwinStock -r 2 -w 2")
	w.run("sendMessage -t TwinStock -p one -b broker-a -i 0")
	defer w.join("TwinShop")()

	w.same([]twin{
		{line: "queryCq -t TwinStock -q 0 -i 0 -c 1"},
		{line: "queryCq -t TwinStock -q 0 -i 0 -b MASTER -g TwinShop"},
		{line: "queryCq -t broker-a -q 0 -i 1 -b MASTER -g TwinLost"},
	})
}
