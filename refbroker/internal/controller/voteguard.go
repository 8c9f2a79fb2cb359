package controller

import (
	"errors"
	"log/slog"

	"github.com/hashicorp/raft"
)

// voteGuard filters the Raft requests to a controller whose directory is new. It may have lost its old
// directory, and with it votes and committed entries that the others rely on. With its vote, a candidate that
// also lacks these entries could become leader, and the entries would be lost.
//
// So it votes only if no controller but the candidate has a log. Otherwise the controllers with a log elect a leader
// without it, and after that leader has brought its log up to date, it votes normally. A controller that does not
// respond counts as having a log, except in the first election of a new group.
type voteGuard struct {
	*raft.NetworkTransport
	log           *slog.Logger
	queryPeerLogs func(except string) peerLogs
	rpcs          chan raft.RPC // to Raft
	stop          <-chan struct{}
	isNewGroup    bool // it has voted while all logs were empty
	caughtUp      bool
}

var errNotCaughtUp = errors.New(
	"this controller has an empty directory, and does not vote while a third one may have a longer log; " +
		"start all controllers, with an empty directory where the old one is gone for good")

// Consumer returns the requests that pass the filter.
func (n *voteGuard) Consumer() <-chan raft.RPC { return n.rpcs }

// run forwards requests until stop is closed.
func (n *voteGuard) run(from <-chan raft.RPC) {
	for {
		select {
		case rpc := <-from:
			if !n.rejectVote(&rpc) {
				n.forward(rpc)
			}
		case <-n.stop:
			return
		}
	}
}

// rejectVote denies a vote request from an unsafe candidate, and reports whether it did.
func (n *voteGuard) rejectVote(rpc *raft.RPC) bool {
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		if n.isUnsafeCandidate(q.ID, q.LastLogIndex) {
			rpc.Respond(&raft.RequestVoteResponse{}, errNotCaughtUp)
			return true
		}
	case *raft.RequestPreVoteRequest:
		if n.isUnsafeCandidate(q.ID, q.LastLogIndex) {
			rpc.Respond(&raft.RequestPreVoteResponse{}, errNotCaughtUp)
			return true
		}
	}

	return false
}

// isUnsafeCandidate reports whether a candidate whose log ends at last may lack committed entries.
func (n *voteGuard) isUnsafeCandidate(id []byte, last uint64) bool {
	if n.caughtUp {
		return false
	}
	others := n.queryPeerLogs(string(id))
	n.isNewGroup = !others.nonEmpty && (n.isNewGroup || last <= firstEntry)
	return others.nonEmpty || (others.unknown && !n.isNewGroup)
}

// forward passes a request to Raft. The controller has caught up when its log has all entries that the leader
// knows to be committed.
func (n *voteGuard) forward(rpc raft.RPC) {
	a, ok := forwardRPC(rpc, n.rpcs, n.stop)
	if !ok {
		return
	}

	if !n.caughtUp && completesLog(rpc, a) {
		n.caughtUp = true
		n.log.Info("new controller has caught up with the log")
	}

	rpc.RespChan <- a
}

// completesLog reports whether a request has successfully appended entries up to the leader's commit index.
func completesLog(rpc raft.RPC, response raft.RPCResponse) bool {
	request, isAppend := rpc.Command.(*raft.AppendEntriesRequest)
	if !isAppend || response.Error != nil || !response.Response.(*raft.AppendEntriesResponse).Success {
		return false
	}
	return request.PrevLogEntry+uint64(len(request.Entries)) >= max(request.LeaderCommitIndex, firstEntry+1)
}
