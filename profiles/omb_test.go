package profiles

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/profiles/target"
)

const (
	ombRemotingFile = "name: My Cluster\ndriverClass: io.example." + ombRemoting + "\nnamesrvAddr: a:1;b:2\nclusterName: c\n"
	ombGRPCFile     = "name: My Cluster\ndriverClass: io.example." + ombGRPC +
		"\nnamesrvAddr: a:1;b:2\nclusterName: c\ngrpcEndpoint: p:3\n"
)

func TestOMBDriverFiles(t *testing.T) {
	t.Parallel()

	for text, want := range map[string]Profile{
		ombRemotingFile +
			"accessKey:\nsecretKey:\nvipChannelEnabled: false\n": {Producers: target.ProducerDefaults{CompressFrom: 4096}},
		ombRemotingFile + "accessKey: u\nsecretKey: 123\ncompressMsgBodyOverHowmuch: 900\n": {
			Access: Access{AccessKey: "u", SecretKey: "123"}, Producers: target.ProducerDefaults{CompressFrom: 900},
		},
		ombRemotingFile +
			"batchCQ: true\nautoBatch: true\nenableBackpressure: true\nbackpressureConcurrency: 50\naccessKey: u\nx: 1\n": {
			Producers: target.ProducerDefaults{MaxInFlight: 50, Linger: 10 * time.Millisecond}, Ignored: []string{
				"batchCQ", "accessKey", "x",
			},
		},
		ombGRPCFile + "sendDelayMsg: false\ndelayTimeInSec: 9\n": {Endpoints: []string{"p:3"}, Protocol: GRPC,
			Ignored: []string{"delayTimeInSec"}},
		ombGRPCFile + "sendDelayMsg: true\ndelayTimeInSec: 9\nadminAccessKey: root\nadminSecretKey: s\n": {
			Endpoints: []string{"p:3"}, Protocol: GRPC, AdminAccess: Access{AccessKey: "root", SecretKey: "s"},
			Producers: target.ProducerDefaults{Delay: 9 * time.Second},
		},
	} {
		want.Name = "My-Cluster"
		want.Kind = External
		want.NameServers = []string{"a:1", "b:2"}
		want.Cluster = "c"
		got, err := parse("d.yaml", []byte(text))
		if diff := cmp.Diff(&want, got, cmpopts.EquateEmpty(), cmpopts.IgnoreFields(Profile{}, "Description")); err != nil ||
			diff != "" {
			t.Errorf("%s%v\n%s", text, err, diff)
		}
	}

	for text, want := range map[string]string{
		"name: k\ndriverClass: x.KafkaBenchmarkDriver\n": "d.yaml:2:14: this file of the OpenMessaging Benchmark is " +
			"not for RocketMQ",
		ombRemotingFile + "namesrvAddr: nowhere\n":             "d.yaml:5:14: \"nowhere\" is not an address",
		ombGRPCFile + "grpcEndpoint:\n":                        "needs grpcEndpoint",
		ombGRPCFile + "sendDelayMsg: true\ndelayTimeInSec: -1": "d.yaml:7:17: delayTimeInSec: want",
	} {
		if _, err := parse("d.yaml", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", text, err, want)
		}
	}
}
