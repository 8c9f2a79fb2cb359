package controller

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vnet"
)

// pipeNetwork connects every caller to one stream, or to nothing if that is nil.
type pipeNetwork struct {
	vnet.Network
	to *raftStream
}

func (n pipeNetwork) Dial(context.Context, string) (net.Conn, error) {
	if n.to == nil {
		return nil, net.ErrClosed
	}
	caller, listener := net.Pipe()
	go n.to.handleConn(listener)
	return caller, nil
}

// victim is the Raft node of controller n0 without credentials, whose leader n1 is played by the test.
type victim struct {
	*consensus
	t      testing.TB
	cfg    Config
	stream *raftStream // n1's
	leader *raft.NetworkTransport
}

func startVictim(t testing.TB) *victim {
	v := &victim{t: t, cfg: DefaultConfig()}
	v.cfg.Peers = "n0-a:1;n1-b:1;n2-c:1"
	v.cfg.SelfID = "n0"
	v.cfg.StorePath = storetest.TempDir(t)
	v.start()
	t.Cleanup(v.stop)
	return v
}

func (v *victim) start() {
	log := slog.New(slog.DiscardHandler)
	g, _ := v.cfg.group()
	f, err := openStorage(&v.cfg, g)
	if err != nil {
		v.t.Fatal(err)
	}

	own := newRaftStream(pipeNetwork{}, g, nil, "n0", log, func() bool { return true })
	if v.consensus, err = startRaft(&v.cfg, f, own, log, func() {}); err != nil {
		v.t.Fatal(err)
	}

	v.stream = newRaftStream(pipeNetwork{to: own}, &group{g.name, g.peers, g.peers[1]}, nil, "n1", log, nil)
	v.leader = raft.NewNetworkTransportWithLogger(v.stream, 1, testTimeout, raftLog(log))
}

func (v *victim) stop() {
	if v.consensus == nil {
		return
	}
	_ = v.leader.Close()
	if err := v.close(); err != nil {
		v.t.Error(err)
	}
	v.consensus = nil
}

func (v *victim) restart() {
	v.stop()
	v.start()
}

const leaderTerm = 300 // above any term that fits into a byte

var leaderHeader = raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte("n1")}

// appendEntries sends entries as committed, and reports whether they were accepted.
func (v *victim) appendEntries(prev, prevTerm uint64, entries ...*raft.Log) bool {
	var resp raft.AppendEntriesResponse
	err := v.leader.AppendEntries("n0", "n0", &raft.AppendEntriesRequest{
		RPCHeader: leaderHeader, Term: leaderTerm, PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries,
		LeaderCommitIndex: maxIndex,
	}, &resp)
	return err == nil && resp.Success
}

// installSnapshot sends a snapshot, and reports whether it was accepted.
func (v *victim) installSnapshot(index, term uint64, voters []byte, data string) bool {
	var resp raft.InstallSnapshotResponse
	err := v.leader.InstallSnapshot("n0", "n0", &raft.InstallSnapshotRequest{
		RPCHeader: leaderHeader, SnapshotVersion: 1, Term: leaderTerm, LastLogIndex: index, LastLogTerm: term,
		Configuration: voters, ConfigurationIndex: firstEntry, Size: int64(len(data)),
	}, &resp, strings.NewReader(data))
	return err == nil && resp.Success
}

func (v *victim) voters() []byte { return raft.EncodeConfiguration(v.storage.voters) }

const (
	validEvent    = `{"broker":"b","applyId":{"cluster":"c","id":1,"addr":"a","checkCode":"x"}}`
	validSnapshot = `{"version":1,"sets":{"b":{"cluster":"c","nextId":3,"replicas":{"1":{"addr":"a"},"2":{"addr":"b"}},` +
		`"master":1,"inSync":[1,2]}}}`
)

// Each of these requests would make Raft panic, or keep the controller from starting again.
func TestInvalidRaftRequests(t *testing.T) {
	t.Parallel()

	v := startVictim(t)
	if !v.installSnapshot(10, 2, v.voters(), validSnapshot) ||
		!v.appendEntries(10, 2, &raft.Log{Index: 11, Term: 2, Data: []byte(validEvent)}) {
		t.Fatal("valid requests are rejected")
	}

	for name, l := range map[string]*raft.Log{
		"nil":                 nil,
		"unknown type":        {Index: 12, Term: 2, Type: 99},
		"unreadable voters":   {Index: 12, Term: 2, Type: raft.LogConfiguration, Data: []byte("x")},
		"no voters":           {Index: 12, Term: 2, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{})},
		"deprecated type":     {Index: 12, Term: 2, Type: raft.LogAddPeerDeprecated, Data: []byte("x")},
		"unreadable event":    {Index: 12, Term: 2, Data: []byte("{")},
		"gap":                 {Index: 20, Term: 2, Type: raft.LogNoop},
		"term that decreases": {Index: 12, Term: 1, Type: raft.LogNoop},
	} {
		if v.appendEntries(11, 2, l) {
			t.Errorf("an entry is accepted: %s", name)
		}
	}

	for name, accepted := range map[string]bool{
		"unreadable voters": v.installSnapshot(20, 2, []byte("x"), validSnapshot),
		"unreadable state":  v.installSnapshot(20, 2, v.voters(), `{"version":1,"sets":null}`),
		"older index":       v.installSnapshot(5, 2, v.voters(), validSnapshot),
		"older term":        v.installSnapshot(20, 1, v.voters(), validSnapshot),
	} {
		if accepted {
			t.Errorf("a snapshot is accepted: %s", name)
		}
	}

	v.restart()
	if !v.appendEntries(11, 2, &raft.Log{Index: 12, Term: 2, Type: raft.LogNoop}) || v.fsm.get("b") == nil {
		t.Error("the controller does not go on after a restart")
	}
}

// A log that already has such an entry is reported as damaged.
func TestInvalidEntryInLog(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, nil)
	g.leader()
	g.stop(0)
	group, _ := g.cfgs[0].group()
	f, err := openStorage(&g.cfgs[0], group)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.logs.StoreLog(&raft.Log{Index: 2, Term: 2, Type: 99}), f.close()); err != nil {
		t.Fatal(err)
	}

	g.wantStartError("unexpected type 99")
}

// FuzzRaftRequests sends a series of entries and snapshots, after which the controller must start again. Each step has
// five bytes: its kind, the previous index and term, and its own index and term. Entries and snapshots carry data.
func FuzzRaftRequests(f *testing.F) {
	const snapshot, localSnapshot, restart = 250, 251, 252 // the other kinds are types of entries
	f.Add([]byte{0, 1, 1, 2, 2, 1, 2, 2, 3, 2, localSnapshot, 0, 0, 0, 0, 1, 1, 1, 2, 3}, validEvent)
	f.Add([]byte{snapshot, 0, 0, 100, 2, 1, 100, 2, 101, 2, snapshot, 0, 0, 50, 3, restart, 0, 0, 0, 0, 1, 101, 2, 102, 3},
		validSnapshot)
	f.Add([]byte{99, 1, 1, 2, 2, 5, 1, 1, 2, 2, 5, 0, 0, 1, 2, 1, 1, 1, 9, 2, snapshot, 0, 0, 9, 2}, "x")

	f.Fuzz(func(t *testing.T, steps []byte, data string) {
		v := startVictim(t)
		for s := range slices.Chunk(steps[:min(len(steps)/5, 12)*5], 5) {
			index := uint64(s[3])
			term := uint64(s[4])
			switch s[0] {
			case snapshot:
				v.installSnapshot(index, term, v.voters(), data)
			case localSnapshot:
				_ = v.raft.Snapshot().Error() // there may be nothing new
			case restart:
				v.restart()
			default:
				v.appendEntries(uint64(s[1]), uint64(s[2]), &raft.Log{Index: index, Term: term, Type: raft.LogType(s[0]), Data: []byte(data)})
			}
		}

		v.restart()
	})
}

// FuzzRaftPort sends arbitrary bytes to the Raft port, with or without a valid handshake before them.
func FuzzRaftPort(f *testing.F) {
	const header = "\xafProtocolVersion\x03\xa4Term\x09"
	f.Add("RAFT\x00\x02{}", false)
	f.Add("RAFA\xffNODE v1", false)
	f.Add("\x00\x85"+header+"\xacPrevLogEntry\x01\xabPrevLogTerm\x01\xa7Entries\x92\x83\xa5Index\x02\xa4Term\x02\xa4Type\x01\xc0",
		true)
	f.Add("\x01\x83"+header+"\xa9Candidate\xa2n1", true)
	f.Add("\x02\x85"+header+"\xafSnapshotVersion\x01\xadConfiguration\xa1x\xa4Size\x02{}", true)
	f.Add("\x03\x82"+header+"\x04\x82"+header, true)
	f.Add("\x00\x81\xa1x"+strings.Repeat("\x91", 2000), true)
	f.Add("\x00\x81\xa7Entries\xdd\x7f\xff\xff\xff", true)

	f.Fuzz(func(t *testing.T, b string, shakeHands bool) {
		v := startVictim(t)
		nc, err := v.stream.network.Dial(t.Context(), "")
		if shakeHands {
			_ = nc.Close()
			nc, err = v.stream.Dial("n0", testTimeout)
		}
		if err != nil {
			t.Fatal(err)
		}

		go io.Copy(io.Discard, nc) //nolint:errcheck // until it is closed
		_ = nc.SetDeadline(time.Now().Add(testTimeout))
		_, _ = io.WriteString(nc, b)
		_, _ = io.WriteString(nc, "\xc1") // a pipe's write returns once the controller wants more, or has closed it
		_ = nc.Close()
		v.restart()
	})
}

// FuzzStateMachine applies any entry to any snapshot that can be read. The result must survive a snapshot of its own.
func FuzzStateMachine(f *testing.F) {
	for _, entry := range []string{
		validEvent, `{"broker":"b","register":{"id":2,"addr":"x"}}`, `{"broker":"b","alter":{"master":1,"inSync":[1],"alive":[1]}}`,
		`{"broker":"b","elect":{"id":-1,"unclean":true,"alive":[{"id":2}]}}`, `{"broker":"b","clean":{"ids":[1]}}`, `null`,
	} {
		f.Add(validSnapshot, entry)
		f.Add(`{"version":1,"sets":{"b":{"cluster":"c","master":7,"inSync":[9]}}}`, entry)
	}

	f.Fuzz(func(t *testing.T, snapshot, entry string) {
		m := newStateMachine(slog.New(slog.DiscardHandler))
		_ = m.Restore(io.NopCloser(strings.NewReader(snapshot))) // or it stays empty
		m.Apply(&raft.Log{Data: []byte(entry)})
		text, err := json.Marshal(&snapshotData{snapshotVersion, m.all()})
		if err == nil {
			_, err = decodeSnapshot(bytes.NewReader(text))
		}
		if err != nil {
			t.Error(err)
		}
	})
}
