package profiles

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles/faults"
)

func TestDeployments(t *testing.T) {
	t.Parallel()

	p, err := Load("java-controller")
	if err != nil {
		t.Fatal(err)
	}

	all, err := p.Deployments([]*faults.RollingRestart{
		{Version: "5.5.1", Broker: map[string]string{"flushDiskType": "SYNC_FLUSH"}},
		{Version: faults.Refbroker, Broker: map[string]string{"traceOn": "false"}},
		{Rollback: true},
	})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, d := range all {
		spec := d.Profile.spec()
		controller := spec.KindOf(&spec.Nodes[spec.WithRole(RoleController)[0]])
		broker := spec.KindOf(&spec.Nodes[spec.WithRole(RoleBroker)[0]])
		got = append(got, fmt.Sprint(spec.Java.Version, " ", controller, " ", broker, " ", d.Broker))
	}

	want := []string{
		"5.5.1 java java map[flushDiskType:SYNC_FLUSH]",
		"5.5.1 java go map[flushDiskType:SYNC_FLUSH traceOn:false]",
		"5.3.3 java java map[]",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestRefusedDeployments(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		profile string
		restart faults.RollingRestart
		want    string
	}{
		{"external", faults.RollingRestart{}, "run drill.yaml"},
		{"kafka-3", faults.RollingRestart{}, "use the fault restart"},
		{"java-dledger", faults.RollingRestart{Version: faults.Refbroker}, "needs kind java"},
		{"go-single", faults.RollingRestart{Broker: map[string]string{"listenPort": "1"}}, "cannot change listenPort"},
	} {
		p, err := Load(tt.profile)
		if err == nil {
			_, err = p.Deployments([]*faults.RollingRestart{&tt.restart})
		}
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want %q", tt.profile, err, tt.want)
		}
	}
}

// Under load a slave never has the master's latest offset, so it must reach only the first one that was seen.
func TestSlavesReachTheFirstOffsetOfTheirMaster(t *testing.T) {
	t.Parallel()

	ends := map[string]int64{}
	for _, tt := range []struct {
		master, slave int64
		behind        int
	}{{-1, 50, 1}, {100, 90, 1}, {150, -1, 1}, {200, 190, 0}} {
		g := Group{Master: "m", Replicas: []Replica{{Address: "m", Offset: tt.master}, {Address: "s", Offset: tt.slave}}}
		if got := len(listBehind(g, ends)); got != tt.behind {
			t.Errorf("%+v: %d are behind", tt, got)
		}
	}
}
