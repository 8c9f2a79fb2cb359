package ha

import (
	"slices"
	"sync/atomic"
	"time"
)

// Status is the response to GET_BROKER_HA_STATUS (Java: HARuntimeInfo).
type Status struct {
	Master      bool          `json:"master"`
	End         int64         `json:"masterCommitLogMaxOffset"`
	InSync      int           `json:"inSyncSlaveNums"` // slaves, the master not included
	Connections []SlaveStatus `json:"haConnectionInfo"`
	Client      ClientStatus  `json:"haClientRuntimeInfo"`
}

// SlaveStatus is what a master knows about one slave.
type SlaveStatus struct {
	Addr           string `json:"addr"`
	Ack            int64  `json:"slaveAckOffset"`
	Behind         int64  `json:"diff"`
	InSync         bool   `json:"inSync"`
	BytesPerSecond int64  `json:"transferredByteInSecond"`
	Sent           int64  `json:"transferFromWhere"`
}

// ClientStatus is what a slave knows about its connection to the master.
type ClientStatus struct {
	Master         string `json:"masterAddr"`
	BytesPerSecond int64  `json:"transferredByteInSecond"`
	End            int64  `json:"maxOffset"`
	LastRead       int64  `json:"lastReadTimestamp"`  // ms since 1970
	LastWrite      int64  `json:"lastWriteTimestamp"` // ms since 1970
	MasterFlushed  int64  `json:"masterFlushOffset"`
	Activated      bool   `json:"activated"` // the log is being copied
}

// Status returns what mqadmin haStatus shows about the node.
func (n *Node) Status() Status {
	s := Status{Master: n.isMaster.Load(), Connections: []SlaveStatus{}}
	now := time.Now()
	end := n.store.MaxPhysical()
	if f := n.currentFollower(); f != nil {
		s.Client = ClientStatus{
			Master:         f.master(),
			BytesPerSecond: f.received.perSecond(now),
			End:            end,
			LastRead:       f.lastRead.Load(),
			LastWrite:      f.lastWrite.Load(),
			Activated:      f.active.Load(),
		}
	}

	if !s.Master {
		return s
	}

	s.End, s.InSync = end, n.countInSync()

	for _, l := range *n.links.Load() {
		s.Connections = append(s.Connections, SlaveStatus{
			Addr:           l.addr,
			Ack:            l.ack.Load(),
			Behind:         end - l.ack.Load(),
			InSync:         n.isInSync(l, end),
			BytesPerSecond: l.sent.perSecond(now),
			Sent:           l.next.Load(),
		})
	}

	return s
}

// CaughtUpReplicas returns the replicas of the SyncStateSet that are connected and have the whole log.
func (n *Node) CaughtUpReplicas() (ids []int64) {
	end := n.store.MaxPhysical()
	for _, l := range *n.links.Load() {
		if l.ack.Load() >= end && n.isInSync(l, end) {
			ids = append(ids, l.slave.id)
		}
	}
	return ids
}

// isInSync reports whether a slave is in the SyncStateSet, or with classic HA close
// enough to the end of the log.
func (n *Node) isInSync(l *link, end int64) bool {
	if n.opt.AutoSwitch {
		return slices.Contains(n.set.current.Load().ids, l.slave.id)
	}
	return end-l.ack.Load() < n.cfg().HaMaxGapNotInSync
}

func (n *Node) countInSync() int {
	if n.opt.AutoSwitch {
		return max(len(n.set.current.Load().ids)-1, 0)
	}

	count := 0
	end := n.store.MaxPhysical()
	for _, l := range *n.links.Load() {
		if n.isInSync(l, end) {
			count++
		}
	}

	return count
}

// meter measures the bytes of the last full second. Only one goroutine may call add.
type meter struct{ second, now, last atomic.Int64 }

func (m *meter) add(n int, now time.Time) {
	m.rotate(now)
	m.now.Add(int64(n))
}

func (m *meter) rotate(now time.Time) {
	second := now.Unix()
	was := m.second.Load()
	if was == second {
		return
	}

	var last int64
	if second == was+1 {
		last = m.now.Load()
	}

	m.last.Store(last)
	m.now.Store(0)
	m.second.Store(second)
}

func (m *meter) perSecond(now time.Time) int64 {
	switch now.Unix() - m.second.Load() {
	case 0:
		return m.last.Load()
	case 1:
		return m.now.Load()
	}
	return 0
}
