//go:build java

package refbroker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

// accessSettings turn access control on, with the super user "root".
var accessSettings = harness.WithACL(nil, "root", "root-secret")

// TestACLMatchesJava creates users and ACLs on a Go broker with Java's mqadmin, and copies them to a Java
// broker. Both must accept the same requests and reject the others with the same response. Nested prefixes are
// left out, because Java 5.3.3 lets the shorter one decide.
func TestACLMatchesJava(t *testing.T) {
	t.Parallel()

	ours := harness.StartCluster(t, "go-single", accessSettings)
	brokers := []string{harness.Broker(ours), harness.Broker(harness.StartCluster(t, "java-single", accessSettings))}
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, "conf"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "conf", "tools.yml"), []byte("accessKey: root\nsecretKey: root-secret\n"),
		0o600); err != nil {
		t.Fatal(err)
	}

	a := startAdmin(t, "-Drocketmq.home.dir="+home)
	all := func(words ...string) []string { return words }
	for _, user := range []string{"alice", "off"} {
		a.want(all("create user to "+brokers[0]+" success."), "createUser", "-b", brokers[0], "-u", user, "-p", user+"-secret")
	}

	a.want(all("update user"), "updateUser", "-b", brokers[0], "-u", "off", "-s", "disable")

	for _, acl := range []struct{ resources, actions, decision string }{
		{"Topic:T,Topic:order*,Group:g", "Pub,Sub,Get", "Allow"}, {"Topic:order-secret*,Topic:D", "All", "Deny"},
		{"Cluster:*", "Get", "Allow"},
	} {
		a.want(all("create acl to "+brokers[0]+" success."), "createAcl", "-b", brokers[0], "-s", "User:alice", "-r",
			acl.resources, "-a", acl.actions, "-d", acl.decision)
	}

	a.want(all("SEND_OK"), "sendMessage", "-n", ours.NameServers()[0], "-t", "T", "-p", "m")
	a.want(all("copy user of alice from "+brokers[0], "copy user of off"), "copyUser", "-f", brokers[0], "-t", brokers[1])
	a.want(all("copy acl of User:alice from "+brokers[0]), "copyAcl", "-f", brokers[0], "-t", brokers[1])

	for _, command := range [][]string{{"listUser"}, {"listAcl"}, {"getAcl", "-s", "User:alice"}} {
		lists := [2]string{}
		for i, addr := range brokers {
			lists[i] = a.run(append(command, "-b", addr)...)
		}
		if diff := cmp.Diff(lists[1], lists[0]); diff != "" || !strings.Contains(lists[0], "#") {
			t.Errorf("%s (-Java +Go):\n%s\n%s", command[0], diff, lists[0])
		}
	}

	if diff := cmp.Diff(aclResponses(t, brokers[1]), aclResponses(t, brokers[0])); diff != "" {
		t.Errorf("(-Java +Go):\n%s", diff)
	}
}

// aclResponses sends requests as various users, and returns the responses as text.
func aclResponses(t *testing.T, addr string) []string {
	t.Helper()

	send := func(topic string) *protocol.Command {
		return &protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte("m"), Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "p", Topic: topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 4,
			BornTimestamp: time.Now().UnixMilli(),
		}}
	}

	about := func(code protocol.RequestCode, kv ...string) *protocol.Command {
		c := &protocol.Command{Code: code}
		for i := 0; i < len(kv); i += 2 {
			c.Fields.Set(kv[i], kv[i+1])
		}
		return c
	}

	beat := about(protocol.CodeHeartBeat)
	beat.Body = protocol.Marshal(&protocol.HeartbeatData{ClientID: "c", ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: "g", ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING", ConsumeFromWhere: "CONSUME_FROM_FIRST_OFFSET",
		SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "Other", SubString: "*", ExpressionType: "TAG"}},
	}}})

	var output []string
	for _, q := range []struct {
		user, secret string
		cmd          *protocol.Command
	}{
		{"", "", send("T")}, {"nobody", "x", send("T")}, {"off", "off-secret", send("T")}, {"alice", "guessed", send("T")},
		{"alice", "alice-secret", send("T")}, {"alice", "alice-secret", send("Other")}, {"alice", "alice-secret", send("D")},
		{"alice", "alice-secret", send("order-1")}, {"root", "root-secret", send("D")},
		{"alice", "alice-secret", about(protocol.CodeGetMaxOffset, "topic", "T", "queueId", "0")},
		{"alice", "alice-secret", about(protocol.CodeGetMaxOffset, "topic", "Other", "queueId", "0")},
		{"alice", "alice-secret", about(protocol.CodeGetConsumerListByGroup, "consumerGroup", "other")},
		{"alice", "alice-secret", about(protocol.CodeDeleteTopicInBroker, "topic", "T")},
		{"alice", "alice-secret", beat},
		{"alice", "alice-secret", about(protocol.CodeAuthListUser)},
		{"alice", "alice-secret", about(protocol.CodeAuthDeleteUser, "username", "off")},
		{"root", "root-secret", about(protocol.CodeAuthGetACL, "subject", "User:nobody")},
		{"root", "root-secret", about(protocol.CodeAuthDeleteACL, "subject", "User:off")},
		{"root", "root-secret", about(protocol.CodeAuthGetUser)},
	} {
		var who *protocol.Credentials
		if q.user != "" {
			// Java has to accept bound signatures.
			who = &protocol.Credentials{AccessKey: q.user, SecretKey: q.secret, Bound: q.user == "root"}
		}

		client := remoting.NewClient(remoting.ClientOptions{Timeout: harness.Timeout, Credentials: who})
		resp, err := client.Invoke(t.Context(), addr, q.cmd)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Status == protocol.RespSuccess { // Java leaves a stale remark in a successful response
			resp.Remark = ""
		}

		output = append(output, fmt.Sprintf("%s %v by %s: %d %s", q.cmd.Code.Name(), q.cmd.Fields, q.user, resp.Status, resp.Remark))
		client.Close()
	}

	return output
}
