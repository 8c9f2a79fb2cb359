package protocol

import (
	"errors"
	"math"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestHeaderFields(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		header Header
		want   Fields
	}{
		{&MasterInfo{MasterBrokerID: 2, MasterAddress: "a:1", MasterEpoch: 3, SyncStateSetEpoch: 4},
			Fields{{"masterBrokerId", "2"}, {"masterAddress", "a:1"}, {"masterEpoch", "3"}, {"syncStateSetEpoch", "4"}}},
		{&GetReplicaInfoResponseHeader{MasterEpoch: 0}, Fields{{"masterEpoch", "0"}}},
		{&ElectMasterRequestHeader{BrokerName: "b", BrokerID: AnyBroker, Designate: true},
			Fields{{"clusterName", ""}, {"brokerName", "b"}, {"brokerId", "-1"}, {"designateElect", "true"}, {"invokeTime", "0"}}},
	} {
		if got := HeaderFields(tc.header); !cmp.Equal(got, tc.want) {
			t.Errorf("%T: %s", tc.header, cmp.Diff(tc.want, got))
		}
	}
}

func TestDecodeHeader(t *testing.T) {
	t.Parallel()
	fields := Fields{{"clusterName", "c"}, {"brokerAddr", "a:1"}, {"brokerName", "b"}, {"brokerId", "7"}, {"maxOffset", "9223372036854775807"}, {"other", "x"}}
	want := BrokerHeartbeatRequestHeader{ClusterName: "c", BrokerAddr: "a:1", BrokerName: "b", BrokerID: 7,
		Epoch: -1, MaxOffset: math.MaxInt64, ConfirmOffset: -1, ElectionPriority: math.MaxInt32}
	var h BrokerHeartbeatRequestHeader
	if err := DecodeHeader(fields, &h); err != nil || h != want {
		t.Errorf("%+v, %v", h, err)
	}
	for _, bad := range []Fields{
		fields[1:], // clusterName is required
		append(Fields{{"epoch", "2147483648"}}, fields...),
		append(Fields{{"electionPriority", ""}}, fields...),
	} {
		if err := DecodeHeader(bad, &h); !errors.Is(err, ErrBadField) {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
