package controller

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"
)

// Which candidates a controller with a new directory votes for, and until when.
func TestVoteGuard(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		from := make(chan raft.RPC)
		stop := make(chan struct{})
		others := peerLogs{}
		n := &voteGuard{
			log: slog.New(slog.DiscardHandler), queryPeerLogs: func(string) peerLogs { return others },
			rpcs: make(chan raft.RPC), stop: stop,
		}
		go n.run(from)

		go func() {
			for {
				select {
				case rpc := <-n.rpcs:
					rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
				case <-stop:
					return
				}
			}
		}()

		query := func(what string, command any, want bool) {
			t.Helper()
			resp := make(chan raft.RPCResponse, 1)
			from <- raft.RPC{Command: command, RespChan: resp}
			if a := <-resp; (a.Error == nil) != want {
				t.Errorf("%s: %v", what, a.Error)
			}
		}

		query("only the candidate has a log", &raft.RequestVoteRequest{LastLogIndex: 9}, true)
		others = peerLogs{unknown: true}
		query("a third may have a longer one", &raft.RequestVoteRequest{LastLogIndex: 9}, false)
		query("a new group", &raft.RequestVoteRequest{LastLogIndex: 1}, true)
		query("its first leader tries again", &raft.RequestVoteRequest{LastLogIndex: 2}, true)
		others = peerLogs{nonEmpty: true}
		query("a third has a log, and the candidate has none", &raft.RequestVoteRequest{LastLogIndex: 1}, false)
		query("the same, before the vote", &raft.RequestPreVoteRequest{LastLogIndex: 1}, false)
		query("both have a log", &raft.RequestVoteRequest{LastLogIndex: 9}, false)
		query("some entries", &raft.AppendEntriesRequest{PrevLogEntry: 1, Entries: make([]*raft.Log, 4), LeaderCommitIndex: 9}, true)
		query("still incomplete", &raft.RequestVoteRequest{LastLogIndex: 1}, false)
		query("all entries", &raft.AppendEntriesRequest{PrevLogEntry: 5, Entries: make([]*raft.Log, 4), LeaderCommitIndex: 9}, true)
		query("up to date", &raft.RequestVoteRequest{LastLogIndex: 1}, true)
		close(stop)
	})
}

// Two of three controllers lose their directories. The third still has everything, and the two do not start an
// empty group without it.
func TestLostDirectories(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 3, nil)
	g.broker(1, 100)
	g.elect(1)
	keeper := g.leader()

	for i := range g.nodes {
		g.stop(i)
	}

	for n := range g.nodes {
		i := (keeper + n) % len(g.nodes)
		if i != keeper {
			if err := os.RemoveAll(filepath.Join(g.cfgs[i].StorePath, "raft-"+g.cfgs[i].SelfID)); err != nil {
				t.Fatal(err)
			}
		}

		g.nodes[i] = newController(g.cfgs[i], slog.New(g.log).With("controller", i))
		if err := g.nodes[i].Start(); err != nil {
			t.Fatal(err)
		}
	}

	if s := g.nodes[g.leader()].consensus.Load().fsm.get("b"); s == nil || s.Master != 1 {
		t.Errorf("the controllers have forgotten everything: %+v", s)
	}
}
