package controller

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// Which candidates a controller with a new directory votes for, and until when.
func TestVoteGuard(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		from, stop, othersKnow := make(chan raft.RPC), make(chan struct{}), false
		n := &voteGuard{
			log: slog.New(slog.DiscardHandler), anyPeerHasLog: func() bool { return othersKnow }, started: time.Now(), abstainFor: time.Minute,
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
		query("nobody knows anything", &raft.RequestVoteRequest{LastLogIndex: 1}, true)
		othersKnow = true
		query("somebody does, and the candidate does not", &raft.RequestVoteRequest{LastLogIndex: 1}, false)
		query("the same, before the vote", &raft.RequestPreVoteRequest{LastLogIndex: 1}, false)
		query("the candidate knows something", &raft.RequestVoteRequest{LastLogIndex: 9}, false)
		time.Sleep(time.Minute)
		query("it has waited for others", &raft.RequestPreVoteRequest{LastLogIndex: 9}, true)
		query("not for those who know nothing", &raft.RequestVoteRequest{LastLogIndex: 1}, false)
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
		g.nodes[i].abstainFor = time.Second
		if err := g.nodes[i].Start(); err != nil {
			t.Fatal(err)
		}
	}
	if s := g.nodes[g.leader()].consensus.Load().fsm.get("b"); s == nil || s.Master != 1 {
		t.Errorf("the controllers have forgotten everything: %+v", s)
	}
}
