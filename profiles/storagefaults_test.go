package profiles

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/profiles/faults"
)

func TestPowerCutOfAllNodes(t *testing.T) {
	t.Parallel()

	c, _ := withDisk(t, faults.PowerCut)
	before := c.Nodes()
	e, err := c.Fault(t.Context(), faults.Fault{Action: faults.PowerCut, Target: faults.AllNodes})
	if err != nil || len(e.Nodes) != 2 {
		t.Fatalf("%+v, %v", e, err)
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.PowerCut, Target: faults.AllBrokers}); err == nil {
		t.Error("the power was cut twice")
	}
	if err := fault(t.Context(), c, faults.Start, faults.AllNodes, 0); err != nil {
		t.Fatal(err)
	}

	for i, n := range c.Nodes() {
		if n.PID == 0 || running(before[i].PID) {
			t.Errorf("%s had process %d, and has %d", n.Name, before[i].PID, n.PID)
		}
	}

	if _, err := call(node(c, "broker-a").Address, "write"); err != nil {
		t.Errorf("with power again: %v", err)
	}
}

// TestNodeRefusesCorruptData: the error is a RecoveryError only if files were damaged.
func TestNodeRefusesCorruptData(t *testing.T) {
	t.Parallel()

	c, err := start(t, "checksdata", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Fault(t.Context(), faults.Fault{Action: faults.PowerCut, Target: "broker-a"}); err == nil {
		t.Error("a power cut without a private disk")
	}

	corrupt := func() (*Effect, error) {
		e, err := c.Fault(t.Context(), faults.Fault{Action: faults.Corrupt, Target: "broker-a"})
		if err != nil {
			t.Fatal(err)
		}
		return e, e.Wait(t.Context())
	}
	if _, err := corrupt(); err == nil || errors.As(err, new(RecoveryError)) || node(c, "broker-a").PID == 0 {
		t.Errorf("without a commit log: %v; %+v", err, node(c, "broker-a"))
	}

	log := filepath.Join(node(c, "broker-a").Data, "store/commitlog/0")
	if err := errors.Join(os.MkdirAll(filepath.Dir(log), 0o755), os.WriteFile(log, []byte("intact"), 0o600)); err != nil {
		t.Fatal(err)
	}

	e, err := corrupt()
	if !errors.As(err, new(RecoveryError)) || !strings.Contains(err.Error(), "ERROR bad checksum") || len(e.Damage()) != 1 {
		t.Errorf("%v; damage %v", err, e.Damage())
	}
}

func TestCheckStorageFaults(t *testing.T) {
	t.Parallel()

	p, _ := Load("go-controller")
	for want, f := range map[string]faults.Fault{
		"takes one node":     {Action: faults.Kill, Target: faults.AllBrokers},
		"takes no files":     {Action: faults.Kill, Target: "any master", Files: "store"},
		"must be bitflip":    {Action: faults.Corrupt, Target: "any master", Damage: "burn"},
		`"../namesrv" is no`: {Action: faults.Corrupt, Target: "any master", Files: "../namesrv"},
		`"[" is not`:         {Action: faults.Corrupt, Target: "any master", Files: "["},
		"leader: only":       {Action: faults.Corrupt, Target: "controller leader"},
		"namesrv: only":      {Action: faults.Corrupt, Target: "namesrv"},
	} {
		if err := p.CheckFault(f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", f, err, want)
		}
	}
}
