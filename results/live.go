package results

import (
	"io/fs"
	"os"

	"rmqbench/internal/i18n"

	"golang.org/x/sys/unix"
)

// LiveEvent is something that happened during a run, as it was seen at the time. Run.Events and Run.Faults have the
// final values.
type LiveEvent struct {
	AtMillis int64   `json:"at"`               // since Run.Started; may precede the interval in which the event was noticed
	Kind     string  `json:"kind"`             // one of the Live constants
	Action   string  `json:"action"`           // of the related fault or event: kill, rewind, …; or empty
	Subject  string  `json:"subject"`          // a node or a consumer group; for an outage, Producers or Consumers
	Outage   int64   `json:"outage,omitempty"` // of LiveServed: for how many milliseconds the clients were not served
	Detail   *Outage `json:"detail,omitempty"` // of LiveOutage and LiveServed
	// Message describes the whole event in one line. Show it with locale.Language.Message.
	Message i18n.Message `json:"message"`
}

// Kinds of a LiveEvent.
const (
	LiveFault   = "fault"   // a fault was injected into a node
	LiveUndone  = "undone"  // the fault is over, and the node is back
	LiveElected = "elected" // a node is the new master or controller leader
	LiveOutage  = "outage"  // clients are not served; a short outage has only LiveServed
	LiveServed  = "served"  // clients are served again
	LiveRoute   = "route"   // a node is down or up again, or a broker has left or joined the route
	LiveFinding = "finding" // a change of a route or a group has shown a cause of slowness
	LiveAction  = "action"  // another event of the workload, such as a rewind
	LiveFailed  = "failed"  // an event or a fault could not be carried out
)

// Subjects of an outage.
const (
	Producers = "producers"
	Consumers = "consumers"
)

// NodeState is the state of a node during a run.
type NodeState struct {
	Name    string `json:"name"`
	Type    string `json:"type"`              // as Node.Role: broker, namesrv, controller or proxy
	Role    string `json:"role,omitempty"`    // master, slave, controller leader or controller follower; empty: none or unknown
	Broker  string `json:"broker,omitempty"`  // of which a master or a slave is a replica
	Up      *bool  `json:"up,omitempty"`      // the process runs or, for an external node, is registered; nil: unknown
	Fault   string `json:"fault,omitempty"`   // action of the latest fault in effect on the node; a frozen node is up
	Version string `json:"version,omitempty"` // empty until it differs from the one in Run.Nodes
}

// ObservesOnly reports whether the run has no clients, and only watches groups.
func (s *Snapshot) ObservesOnly() bool { return len(s.Point.Watched) > 0 && len(s.Point.Ops) == 0 }

// LedgerCounts returns the counts of the ledger so far, without the counts that the run does not measure: sent,
// acked, failed, unknown, received, outstanding (acknowledged and not yet received), and the Anomalies.
func (s *Snapshot) LedgerCounts() map[string]int64 {
	l := &s.Ledger
	all := s.Anomalies()
	if !l.ConsumesOnly && !s.ObservesOnly() {
		all["sent"] = l.Sent
		all["acked"] = l.Acked
		all["failed"] = l.Failed
		all["unknown"] = l.Unknown
	}

	if s.HasConsumers() {
		all["received"] = l.Received
		all["outstanding"] = l.Lost
	}
	return all
}

// IsRunning reports whether a process is still writing the run in files. A run that is not running and not finished
// was killed. Call IsRunning before reading the run, because the run may finish between the two calls.
//
// A Writer holds an exclusive lock on the timeline, which the kernel releases when its process dies.
func IsRunning(files fs.FS) bool {
	file, err := files.Open(TimelineFile)
	if err != nil {
		return false
	}
	defer file.Close()
	f, _ := file.(*os.File) // only a real file has a lock
	defer flock(f, unix.LOCK_UN)
	return flock(f, unix.LOCK_SH|unix.LOCK_NB)
}

// flock applies a lock operation, and reports whether another holder prevented the operation. Other errors are
// ignored: on a file system without locks, a run merely looks as if it had been killed. A lock must be released
// explicitly, because a child process shares the lock between fork and exec.
func flock(f *os.File, how int) (held bool) { return unix.Flock(int(f.Fd()), how) == unix.EWOULDBLOCK }
