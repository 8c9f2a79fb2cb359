package role

import (
	"cmp"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/task"
)

// MasterInfo is what a slave knows about its master.
type MasterInfo struct {
	mu       sync.Mutex
	addr     string // for requests; empty: unknown
	haAddr   string // HA address that was reported together with addr
	verified string // the address that was verified to be of the same group
	wakeup   chan struct{}

	connected atomic.Bool  // the slave is copying the master's log
	flushed   atomic.Int64 // the master's flushed offset, from mqadmin or the master itself
}

// Reset starts a new tenure: it sets the master's address, which may be "", and clears the HA address and the
// verification.
func (m *MasterInfo) Reset(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addr = addr
	m.haAddr = ""
	m.verified = ""
}

// SetAddr records the address that the controllers name for the current master. The address changes if the
// master restarts elsewhere before the controllers elect a new master.
func (m *MasterInfo) SetAddr(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if addr == "" || addr == m.addr {
		return
	}

	m.addr = addr
	m.haAddr = ""
	m.verified = ""
	task.Notify(m.wakeup)
}

// VerifiedAddr returns the master's address for requests. It is "" while the address is unknown,
// or was not checked to be of this group.
func (m *MasterInfo) VerifiedAddr() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.verified
}

// Addrs returns the master's unverified address and its HA address. Either may be "".
func (m *MasterInfo) Addrs() (addr, reported string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.addr, m.haAddr
}

// Report records the addresses that a name server or the master has sent. In controller mode (elected), only
// the controllers decide addr, so a report for any other master is ignored.
func (m *MasterInfo) Report(addr, haAddr string, elected bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	contradictsElection := elected && addr != m.addr
	isUnchanged := addr == m.addr && haAddr == m.haAddr
	if addr == "" || contradictsElection || isUnchanged {
		return
	}

	m.addr = addr
	m.haAddr = haAddr
	task.Notify(m.wakeup)
}

// Changed returns a channel that is signaled when the master's address has changed.
func (m *MasterInfo) Changed() <-chan struct{} { return m.wakeup }

// SetVerified records that the broker at addr is a master of this group.
func (m *MasterInfo) SetVerified(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.addr = cmp.Or(m.addr, addr)
	m.verified = addr
}

// SetConnected records whether the slave is replicating the master's log.
func (m *MasterInfo) SetConnected(on bool) { m.connected.Store(on) }

// FlushOffset returns the value of SetFlushOffset.
func (m *MasterInfo) FlushOffset() int64 { return m.flushed.Load() }

// SetFlushOffset records how far the master has flushed its log, as reported by itself or by mqadmin.
func (m *MasterInfo) SetFlushOffset(offset int64) { m.flushed.Store(offset) }
