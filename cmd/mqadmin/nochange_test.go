package main

import (
	"os"
	"path/filepath"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// TestNothingToChange: a command whose target does not exist fails, and prints no success.
func TestNothingToChange(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	empty := filepath.Join(t.TempDir(), "empty.json")
	if err := os.WriteFile(empty, []byte("[]"), 0o644); err != nil {
		t.Fatal(err)
	}

	broker := cluster.Brokers()[0].Addr
	places := []string{"MASTER", broker, "EMPTY", empty}
	transcript(t, cluster.NameServer(), places, []step{{"createUser -b MASTER -u ann -p 1", 0, `success`}})
	client := remoting.NewClient(remoting.ClientOptions{})
	t.Cleanup(client.Close)

	entry := func(resource string) protocol.PolicyEntryInfo {
		return protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"Pub"}, Decision: "Allow"}
	}

	acl := &protocol.ACLInfo{
		Subject: "User:ann", Policies: []protocol.PolicyInfo{
			{PolicyType: "Default", Entries: []protocol.PolicyEntryInfo{entry("Topic:*"), entry("Group:g")}},
		},
	}
	if resp, err := client.Invoke(t.Context(), broker,
		&protocol.Command{Code: protocol.CodeAuthCreateACL, Body: protocol.Marshal(acl)}); err != nil || resp.Err() != nil {
		t.Fatal(resp, err)
	}

	transcript(t, cluster.NameServer(), places, []step{
		{"deleteAcl -b MASTER -s User:ann -r topic:*", 0, `^delete acl to MASTER success`},
		{"getAcl -b MASTER -s User:ann", 0, `^#Subject .*\nUser:ann +Default +Group:g .*\n$`},
		{"deleteAcl -b MASTER -s User:ann -r Topic:*", 1, `^mqadmin: MASTER has no entry for Topic:\* `},
		{"deleteUser -c DefaultCluster -u anne", 1, `^mqadmin: MASTER has no user anne`},
		{"deleteTopic -c DefaultCluster -t typo", 1, `^mqadmin: cluster DefaultCluster has no topic typo`},
		{"deleteSubGroup -c DefaultCluster -g typo", 1, `^mqadmin: no broker there has consumer group typo`},
		{"deleteSubGroup -b MASTER -g typo", 1, `^mqadmin: no broker there has consumer group typo`},
		{"deleteKvConfig -s shop -k typo", 1, `^mqadmin: no name server has an entry typo in shop`},
		{"updateOrderConf -t typo -m delete", 1, `^mqadmin: no name server has an entry typo `},
		{"wipeWritePerm -b typo", 1, `Failed\nmqadmin: NAMES has no topics of a broker typo`},
		{"addWritePerm -b typo", 1, `Failed\nmqadmin: NAMES has no topics of a broker typo`},
		{"updateTopicList -b MASTER -f EMPTY", 2, `the list is empty`},
		{"updateSubGroupList -b MASTER -f EMPTY", 2, `the list is empty`},
		{"resetOffsetByTime -g TOOLS_CONSUMER -t broker-a -s now -b MASTER -q 9 -o 0", 1, `has no queue 9`},
	})
}
