package controller

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// requestGuard rejects the Raft requests that no correct leader sends. Raft trusts its peers: it stores entries and
// snapshots before it reads them, and then panics, also at each later start, on an unknown type, an unreadable
// configuration or a gap in the log. Heartbeats bypass the guard, but they carry nothing that is stored in the log.
type requestGuard struct {
	*raft.NetworkTransport
	voters raft.Configuration // which never changes
	snaps  raft.SnapshotStore
	log    *slog.Logger
	rpcs   chan raft.RPC // to Raft
	stop   <-chan struct{}
}

// Consumer returns the requests that pass the guard.
func (g *requestGuard) Consumer() <-chan raft.RPC { return g.rpcs }

// run forwards requests until stop is closed. It waits for each response, so that a request is checked against
// the state that the previous one has left. applied returns the index of the last entry that Raft has applied.
func (g *requestGuard) run(applied func() uint64) {
	var warned time.Time
	for {
		select {
		case rpc := <-g.NetworkTransport.Consumer():
			if err := g.check(&rpc, applied); err != nil {
				if time.Since(warned) >= time.Minute {
					warned = time.Now()
					g.log.Warn("rejected an invalid Raft request", "err", err)
				}
				rpc.Respond(nil, err)
			} else if resp, ok := forwardRPC(rpc, g.rpcs, g.stop); ok {
				rpc.RespChan <- resp
			}
		case <-g.stop:
			return
		}
	}
}

// forwardRPC passes a request on, and returns its response. ok is false if stop was closed first.
func forwardRPC(rpc raft.RPC, to chan<- raft.RPC, stop <-chan struct{}) (resp raft.RPCResponse, ok bool) {
	responses := make(chan raft.RPCResponse, 1)
	rpc.RespChan = responses

	select {
	case to <- rpc:
	case <-stop:
		return resp, false
	}

	select {
	case resp = <-responses:
		return resp, true
	case <-stop:
		return resp, false
	}
}

func (g *requestGuard) check(rpc *raft.RPC, applied func() uint64) error {
	switch q := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		return g.checkEntries(q)
	case *raft.InstallSnapshotRequest:
		data, err := io.ReadAll(rpc.Reader) // the memory budget limits it
		if err != nil {
			return err
		}
		rpc.Reader = bytes.NewReader(data)
		return g.checkSnapshot(q, data, applied())
	}

	return nil
}

// maxIndex exceeds the index of any real entry, and leaves room to count on without an overflow.
const maxIndex = 1 << 62

// checkEntries requires consecutive indexes, and terms that do not decrease.
func (g *requestGuard) checkEntries(q *raft.AppendEntriesRequest) error {
	index := q.PrevLogEntry
	term := q.PrevLogTerm
	for _, l := range q.Entries {
		if l == nil || l.Index != index+1 || l.Term < term || l.Term > q.Term || index > maxIndex {
			return errors.New("an entry does not continue the log")
		}
		if err := checkEntry(l, g.voters); err != nil {
			return err
		}
		index, term = l.Index, l.Term
		l.AppendedAt = time.Time{} // only for metrics, and the store cannot encode every time that was decoded
	}

	return nil
}

// checkEntry returns an error for an entry that no controller writes.
func checkEntry(l *raft.Log, voters raft.Configuration) error {
	switch {
	case l.Index == firstEntry && l.Type == raft.LogConfiguration:
		return checkVoters(l.Data, voters)
	case l.Index > firstEntry && l.Type == raft.LogCommand:
		return json.Unmarshal(l.Data, new(event))
	case l.Index > firstEntry && (l.Type == raft.LogNoop || l.Type == raft.LogBarrier):
		return nil
	}

	return fmt.Errorf("an entry has the unexpected type %d", l.Type)
}

// checkVoters returns an error unless data is the encoding of the group's configuration.
func checkVoters(data []byte, voters raft.Configuration) (err error) {
	defer func() {
		if recover() != nil { // DecodeConfiguration has no other way to fail
			err = errors.New("the list of controllers cannot be read")
		}
	}()

	if !slices.Equal(raft.DecodeConfiguration(data).Servers, voters.Servers) {
		return errors.New("the list of controllers is not that of this group")
	}
	return nil
}

// checkSnapshot requires a readable snapshot that is not older than this controller's state. After an older one, Raft
// would look for entries that it has deleted. At a start, it uses the snapshot with the highest term.
func (g *requestGuard) checkSnapshot(q *raft.InstallSnapshotRequest, data []byte, applied uint64) error {
	stored, err := g.snaps.List()
	switch {
	case err != nil:
		return err
	case q.SnapshotVersion != raft.SnapshotVersionMax || q.LastLogIndex > maxIndex || q.LastLogTerm > q.Term:
		return errors.New("a snapshot has an invalid version, index or term")
	case q.LastLogIndex < applied || (len(stored) > 0 && q.LastLogTerm < stored[0].Term):
		return errors.New("a snapshot is older than the state of this controller")
	}

	_, err = decodeSnapshot(bytes.NewReader(data))
	return errors.Join(err, checkVoters(q.Configuration, g.voters))
}
