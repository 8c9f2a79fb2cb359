// Package daemon keeps a cluster running between commands. It is the library behind `rmqbench cluster`.
//
// [Serve] starts the cluster and accepts control requests over HTTP on loopback. It publishes its address
// and a random token in a state file that only the user can read; a [Client] finds it there. The nodes
// are children of the serving process and end with it.
//
// A directory belongs to at most one cluster: its lock is held from before the start until the nodes
// have stopped. What a killed daemon leaves behind is recognized by the free lock.
package daemon

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

// Entries of a cluster's directory.
const (
	stateFile = "cluster.json"
	lockFile  = "cluster.lock"
	dataDir   = "data" // the nodes' data, unless profiles.Options.Data is set
)

// endpoint is the content of the state file. Whoever can read it can control the cluster.
type endpoint struct {
	Profile     string   `json:"profile"`
	Host        string   `json:"host"` // the machine on which PID runs
	PID         int      `json:"pid"`
	NameServers []string `json:"nameServers"`
	Control     string   `json:"control"` // host:port
	Token       string   `json:"token"`
}

func readEndpoint(dir string) (*endpoint, error) {
	text, err := os.ReadFile(filepath.Join(dir, stateFile))
	if err != nil {
		return nil, err
	}
	state := new(endpoint)
	return state, json.Unmarshal(text, state)
}

// Status is the current state of a cluster.
type Status struct {
	Profile     string         `json:"profile"`
	System      string         `json:"system,omitempty"` // empty for RocketMQ
	NameServers []string       `json:"nameServers"`
	Nodes       []NodeStatus   `json:"nodes"`
	Faults      []i18n.Message `json:"faults,omitempty"`
	Problem     i18n.Message   `json:"problem,omitzero"` // why the roles are unknown
}

// InEnglish returns the status with plain texts, which are strings in JSON.
func (s Status) InEnglish() Status {
	s.Problem = i18n.Plain(s.Problem.Text)
	s.Faults = slices.Clone(s.Faults)
	for i, f := range s.Faults {
		s.Faults[i] = i18n.Plain(f.Text)
	}
	return s
}

// NodeStatus is the current state of one node.
type NodeStatus struct {
	Name    string        `json:"name"`
	Kind    profiles.Kind `json:"kind"`
	Role    string        `json:"role"` // namesrv, "master of broker-a", down, …
	Group   string        `json:"group,omitempty"`
	PID     int           `json:"pid,omitempty"`
	Address string        `json:"address"`
	Epoch   int           `json:"epoch,omitempty"`
	InSync  bool          `json:"inSync,omitempty"`
	Lag     *int64        `json:"lag,omitempty"` // bytes behind the master; nil: not known

	Endpoints map[profiles.Protocol]string `json:"endpoints,omitempty"` // of its proxy
}

// server handles the control requests for a running cluster.
type server struct {
	notice      func(i18n.Message)
	profile     *profiles.Profile
	cluster     profiles.Cluster
	token       string
	requestStop func()        // makes serve stop the cluster
	stopped     chan struct{} // closed when the cluster has been stopped; err is set then
	err         error

	mu     sync.Mutex
	faults []*profiles.Effect
}

func usagef(format string, args ...any) error { return target.UsageError(i18n.Errorf(format, args...)) }

// Lock reserves dir for a new cluster until the result is closed. It creates dir if necessary, and removes
// the state file of a daemon that was killed.
func Lock(ctx context.Context, dir string) (io.Closer, error) {
	lock, err := lockDir(ctx, dir)
	if err == nil {
		_ = os.Remove(filepath.Join(dir, stateFile)) // usually there is none
	}
	return lock, err
}

func lockDir(ctx context.Context, dir string) (io.Closer, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, usagef("creating the cluster's directory: %w; name a writable one with --dir", err)
	}

	lock, err := dirlock.Open(filepath.Join(dir, lockFile))
	switch {
	case err == nil:
		return lock, nil
	case !errors.Is(err, dirlock.ErrLocked):
		return nil, usagef("locking the cluster's directory %s: %w; name another one with --dir", dir, err)
	}

	if state, err := readEndpoint(dir); err == nil && state.isReachable(ctx) {
		return nil, usagef("a cluster is up in %s already (%s): stop it with `rmqbench cluster down`, or use another --dir",
			dir, state.Profile)
	}
	return nil, usagef("a cluster is starting or stopping in %s: wait until it is done, or use another --dir", dir)
}

// Serve starts a cluster with its state in dir, and returns once it has been stopped, by a Client or by
// canceling ctx. Canceling abort kills the nodes instead of waiting for them.
//
// The nodes' logs go below dir. So does their data, which is removed at the end, unless opt.Data is set.
// opt.Notice also learns when the cluster is up and when a node dies.
func Serve(ctx, abort context.Context, dir string, p *profiles.Profile, opt profiles.Options) error {
	lock, err := Lock(ctx, dir)
	if err != nil {
		return err
	}
	if opt.Notice == nil {
		opt.Notice = func(i18n.Message) {}
	}

	opt.Dir = filepath.Join(dir, "nodes")
	clean := lock.Close
	if opt.Data == "" {
		opt.Data = filepath.Join(dir, dataDir)
		owner, err := resetDataDir(opt.Data)
		if err != nil {
			return target.UsageError(errors.Join(err, lock.Close()))
		}
		clean = func() error { return errors.Join(os.RemoveAll(opt.Data), owner.Close(), lock.Close()) }
	}

	opt.Notice(i18n.Sprintf("Starting %s …", p.Name))
	cluster, err := p.Start(ctx, opt)
	if err != nil {
		return errors.Join(err, clean())
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	s := &server{
		notice:      opt.Notice,
		profile:     p,
		cluster:     cluster,
		token:       rand.Text(),
		requestStop: cancel,
		stopped:     make(chan struct{}),
	}

	go s.reportExits()
	return s.serve(ctx, dir, func() error { return errors.Join(cluster.Stop(abort), clean()) })
}

// resetDataDir creates and claims an empty data directory. It removes the data of a killed cluster; any other
// content is an error.
func resetDataDir(dir string) (*dirlock.Lock, error) {
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 && !dirlock.IsAbandoned(dir) {
		return nil, i18n.Errorf("%s exists and is not the data of a stopped cluster: "+
			"move it away, or name another directory with --dir", dir)
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return nil, i18n.Errorf("creating the nodes' data directory: %w", err)
	}
	return dirlock.Claim(dir)
}

// reportExits reports nodes that exit unexpectedly.
func (s *server) reportExits() {
	for exit := range s.cluster.Exits() {
		s.notice(i18n.Sprintf("%s died: %v; its log is %s", exit.Node.Name, exit.Err, exit.Node.Log))
	}
}

// serve handles requests until ctx ends, and then calls stop. A request to stop gets its response only after
// that.
func (s *server) serve(ctx context.Context, dir string, stop func() error) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return errors.Join(i18n.Errorf("listening for commands: %w", err), stop())
	}

	mux := http.NewServeMux()
	mux.HandleFunc("POST /status", s.handleStatus)
	mux.HandleFunc("POST /fault", s.handleFault)
	mux.HandleFunc("POST /down", s.handleDown)
	httpServer := &http.Server{Handler: s.requireToken(mux), ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = httpServer.Serve(l) }()

	file := filepath.Join(dir, stateFile)
	if err = s.writeEndpoint(file, l.Addr().String()); err == nil {
		s.notice(i18n.Sprintf("%s is up at %s", s.profile.Name,
			cmp.Or(cmp.Or(s.cluster.NameServers()...), s.cluster.Nodes()[0].Address)))
		<-ctx.Done()
		err = os.Remove(file)
	}

	s.err = errors.Join(err, stop())
	close(s.stopped)

	over, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()

	_ = httpServer.Shutdown(over) // a client that does not read its response in time loses it
	return s.err
}

func (s *server) writeEndpoint(file, control string) error {
	host, _ := os.Hostname() // "" matches any host
	text, err := json.Marshal(&endpoint{
		Profile:     s.profile.Name,
		Host:        host,
		PID:         os.Getpid(),
		NameServers: s.cluster.NameServers(),
		Control:     control,
		Token:       s.token,
	})

	// The file is renamed into place, so that a client never reads a part of it.
	if err == nil {
		err = os.WriteFile(file+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(file+".new", file)
	}
	if err != nil {
		return i18n.Errorf("writing the state of the cluster: %w", err)
	}

	return nil
}

func (s *server) handleDown(w http.ResponseWriter, _ *http.Request) {
	s.requestStop()
	<-s.stopped
	if s.err != nil {
		writeError(w, s.err, http.StatusConflict)
	}
}

// writeError responds with the message of err, which the client prints in its user's language.
func writeError(w http.ResponseWriter, err error, status int) {
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(i18n.MessageOf(err))
}

// requireToken accepts only requests with the token from the state file.
func (s *server) requireToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+s.token {
			http.Error(w, "invalid token", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (s *server) handleFault(w http.ResponseWriter, r *http.Request) {
	var f faults.Fault
	err := json.NewDecoder(io.LimitReader(r.Body, 1<<16)).Decode(&f)
	if err == nil {
		err = s.profile.CheckFault(f)
	}
	if err != nil {
		writeError(w, err, http.StatusBadRequest)
		return
	}

	e, err := s.cluster.Fault(r.Context(), f)
	if err == nil {
		s.trackFault(e)
		if r.URL.RawQuery == "wait" || f.Action.Kind() == faults.Repair {
			err = e.Wait(r.Context())
		}
	}
	if err != nil {
		writeError(w, err, http.StatusConflict)
		return
	}

	_ = json.NewEncoder(w).Encode(e)
}

// trackFault lists a fault in the status until it is over, and reports an error in ending it.
func (s *server) trackFault(e *profiles.Effect) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.faults = append(s.faults, e)
	go func() {
		if err := e.Wait(context.Background()); err != nil {
			s.notice(i18n.MessageOf(err))
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults = slices.DeleteFunc(s.faults, func(other *profiles.Effect) bool { return other == e })
	}()
}

func (s *server) handleStatus(w http.ResponseWriter, r *http.Request) {
	status := Status{Profile: s.profile.Name, System: string(s.profile.System), NameServers: s.cluster.NameServers()}
	roles, err := s.cluster.Roles(r.Context())
	if err != nil {
		roles = &profiles.Roles{}
		status.Problem = i18n.Sprintf("The roles of the nodes are not known: %v", err)
	}

	s.cluster.FetchOffsets(r.Context(), roles)

	for _, n := range s.cluster.Nodes() {
		status.Nodes = append(status.Nodes, statusOf(n, roles, err == nil))
	}

	s.mu.Lock()
	for _, e := range s.faults {
		status.Faults = append(status.Faults, i18n.Sprintf("%s, since %s", e.Fault, e.At.Format("15:04:05.000")))
	}
	s.mu.Unlock()

	_ = json.NewEncoder(w).Encode(status)
}

func statusOf(n profiles.Node, roles *profiles.Roles, known bool) NodeStatus {
	out := NodeStatus{
		Name:      n.Name,
		Kind:      n.Kind,
		Role:      n.Role,
		Group:     n.Group,
		PID:       n.PID,
		Address:   n.Address,
		Endpoints: n.Endpoints,
	}

	switch role := roles.Of(n); {
	case n.PID == 0:
		out.Role = "down"
	case role.Name != "":
		out.Role = role.String()
		out.setReplication(roles)
	case known && n.Role == profiles.RoleBroker:
		out.Role = "broker, not registered"
	}

	return out
}

// setReplication fills in a broker's epoch, in-sync state and lag.
func (n *NodeStatus) setReplication(roles *profiles.Roles) {
	for _, g := range roles.Groups {
		own, isMember := findReplica(g, n.Address)
		if g.Name != n.Group || !isMember {
			continue
		}

		n.Epoch = g.Epoch
		n.InSync = own.InSync
		if master, hasMaster := findReplica(g, g.Master); hasMaster && master.Offset >= 0 && own.Offset >= 0 {
			n.Lag = new(max(0, master.Offset-own.Offset)) // the slave may have been asked later
		}
	}
}

func findReplica(g profiles.Group, address string) (profiles.Replica, bool) {
	i := slices.IndexFunc(g.Replicas, func(r profiles.Replica) bool { return r.Address == address })
	if i < 0 {
		return profiles.Replica{}, false
	}
	return g.Replicas[i], true
}
