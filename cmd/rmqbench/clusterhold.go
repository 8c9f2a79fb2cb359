package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
)

// In the folder of a cluster, as long as it is up.
const (
	upFile      = "cluster.json"
	clusterData = "data" // of its nodes, unless the user has named another folder
)

// up says where the process is that holds a cluster. It takes HTTP requests from
// everybody who can read this file.
type up struct {
	Profile     string   `json:"profile"`
	Host        string   `json:"host"` // whose process PID is
	PID         int      `json:"pid"`
	NameServers []string `json:"nameServers"`
	Control     string   `json:"control"` // host:port
	Token       string   `json:"token"`
}

func readUp(dir string) (*up, error) {
	text, err := os.ReadFile(filepath.Join(dir, upFile))
	if err != nil {
		return nil, err
	}
	u := new(up)
	return u, json.Unmarshal(text, u)
}

// clusterStatus is what `cluster status` prints.
type clusterStatus struct {
	Profile     string       `json:"profile"`
	NameServers []string     `json:"nameServers"`
	Nodes       []nodeStatus `json:"nodes"`
	Faults      []string     `json:"faults,omitempty"`
	Problem     string       `json:"problem,omitempty"` // why roles are not known
}

type nodeStatus struct {
	Name    string        `json:"name"`
	Kind    profiles.Kind `json:"kind"`
	Role    string        `json:"role"` // now: namesrv, leader, follower, master, slave, down, …
	Group   string        `json:"group,omitempty"`
	PID     int           `json:"pid,omitempty"`
	Address string        `json:"address"`
	Epoch   int           `json:"epoch,omitempty"`
	InSync  bool          `json:"inSync,omitempty"`
	Lag     *int64        `json:"lag,omitempty"` // bytes behind the master; nil: not known
}

// holder keeps a cluster up, and carries out the requests of other commands.
type holder struct {
	s       *state
	profile *profiles.Profile
	cluster profiles.Cluster
	token   string
	down    func()        // ends the holding
	gone    chan struct{} // closed when the cluster has been stopped; err is set then
	err     error

	mu     sync.Mutex
	faults []*profiles.Effect
}

// holdCluster starts a cluster and returns when it has been stopped. It releases the
// lock of the folder before it answers that the cluster has stopped.
func (s *state) holdCluster(ctx context.Context, p *profiles.Profile, settings map[string]string, dir string, lock io.Closer, f *upFlags) error {
	stop := s.interruptible(ctx)
	defer stop.release()
	stop.onNote(func(string) { s.say("Stopping the cluster.\n") })
	access, err := s.access(p, settings)
	if err != nil {
		return wrong(err)
	}
	node, err := itself("node")
	if err != nil {
		return failed(err)
	}
	opt := profiles.Options{
		Dir: filepath.Join(dir, "nodes"), Data: f.data, Overrides: settings, Command: node, Ask: access.Ask, Faults: s.failing(p, f),
		Notice: func(text string) { s.say("%s\n", text) },
	}
	clean := lock.Close
	if f.data == "" {
		opt.Data = filepath.Join(dir, clusterData)
		owner, err := renewData(opt.Data)
		if err != nil {
			return wrong(err)
		}
		clean = func() error { return errors.Join(os.RemoveAll(opt.Data), owner.Close(), lock.Close()) }
	}
	s.say("Starting %s …\n", p.Name)
	cluster, err := p.Start(stop.ctx, opt)
	if err != nil {
		return failed(errors.Join(err, clean()))
	}
	held, release := context.WithCancel(stop.ctx)
	defer release()
	h := &holder{s: s, profile: p, cluster: cluster, token: rand.Text(), down: release, gone: make(chan struct{})}
	go h.watch()
	if err := h.hold(held, dir, func() error { return errors.Join(cluster.Stop(stop.hard), clean()) }); err != nil {
		return failed(err)
	}
	return nil
}

// renewData makes a folder for the data of a cluster that lasts as long as it is up.
// What a killed one has left there goes; anything else stays, and is an error.
func renewData(dir string) (owner lockFile, err error) {
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 && !abandoned(dir) {
		return lockFile{}, fmt.Errorf("%s exists and is not the data of a stopped cluster: move it away, or name another folder with --dir", dir)
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return lockFile{}, fmt.Errorf("making a new folder for the nodes' data: %w", err)
	}
	return lockFolder(dir)
}

// failing returns the faults to prepare for, and tells the user which are impossible here.
func (s *state) failing(p *profiles.Profile, f *upFlags) []faults.Action {
	var disks, all []faults.Action
	if f.disks {
		disks = []faults.Action{faults.FullDisk, faults.SlowDisk}
	}
	for _, a := range disks {
		if why := p.Unsupported(string(a)); why != "" {
			s.say("There will be no %s: %s.\n", a, why)
		} else {
			all = append(all, a)
		}
	}
	if !f.links {
		return all
	}
	if why := p.Unsupported(string(faults.Partition)); why != "" {
		s.say("Links cannot fail: %s.\n", why)
		return all
	}
	return append(all, faults.Partition, faults.Delay, faults.Loss)
}

// watch reports nodes that die by themselves.
func (h *holder) watch() {
	for exit := range h.cluster.Exits() {
		h.s.say("%s died: %v; its log is %s\n", exit.Node.Name, exit.Err, exit.Node.Log)
	}
}

// hold answers requests until one asks to stop the cluster, and stops it. That request
// is answered last.
func (h *holder) hold(held context.Context, dir string, stop func() error) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return errors.Join(fmt.Errorf("listening for commands: %w", err), stop())
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /status", h.status)
	mux.HandleFunc("POST /fault", h.fault)
	mux.HandleFunc("POST /down", h.end)
	server := &http.Server{Handler: h.known(mux), ReadHeaderTimeout: 5 * time.Second}
	go func() { _ = server.Serve(l) }()
	file := filepath.Join(dir, upFile)
	if err = h.writeUp(file, l.Addr().String()); err == nil {
		h.s.say("%s is up; name server %s\n", h.profile.Name, h.cluster.NameServers()[0])
		<-held.Done()
		err = os.Remove(file)
	}
	h.err = errors.Join(err, stop())
	close(h.gone)
	over, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = server.Shutdown(over) // clients that do not take their answer do without
	return h.err
}

func (h *holder) writeUp(file, control string) error {
	host, _ := os.Hostname() // "" is taken for this one
	text, err := json.Marshal(&up{h.profile.Name, host, os.Getpid(), h.cluster.NameServers(), control, h.token})
	if err == nil {
		err = os.WriteFile(file+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(file+".new", file)
	}
	if err != nil {
		return fmt.Errorf("writing the state of the cluster: %w", err)
	}
	return nil
}

func (h *holder) end(w http.ResponseWriter, _ *http.Request) {
	h.down()
	<-h.gone
	if h.err != nil {
		http.Error(w, h.err.Error(), http.StatusConflict)
	}
}

// known accepts only requests with the token from the state file.
func (h *holder) known(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer "+h.token {
			http.Error(w, "not with this token", http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (h *holder) fault(w http.ResponseWriter, r *http.Request) {
	var f faults.Fault
	err := json.NewDecoder(io.LimitReader(r.Body, 1<<16)).Decode(&f)
	if err == nil {
		err = h.profile.CheckFault(f)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	e, err := h.cluster.Fault(r.Context(), f)
	if err == nil {
		h.remember(e)
		if r.URL.RawQuery == "wait" || f.Action.Kind() == faults.Repair {
			err = e.Wait(r.Context())
		}
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(e)
}

// remember shows a fault in the status until it is over, and says what went
// wrong in the end.
func (h *holder) remember(e *profiles.Effect) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.faults = append(h.faults, e)
	go func() {
		if err := e.Wait(context.Background()); err != nil {
			h.s.say("%v\n", err)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		h.faults = slices.DeleteFunc(h.faults, func(other *profiles.Effect) bool { return other == e })
	}()
}

func (h *holder) status(w http.ResponseWriter, r *http.Request) {
	status := clusterStatus{Profile: h.profile.Name, NameServers: h.cluster.NameServers()}
	roles, err := h.cluster.Roles(r.Context())
	if err != nil {
		roles, status.Problem = &profiles.Roles{}, "The roles of the nodes are not known: "+err.Error()
	}
	h.cluster.Offsets(r.Context(), roles)
	for _, n := range h.cluster.Nodes() {
		status.Nodes = append(status.Nodes, statusOf(n, roles, err == nil))
	}
	h.mu.Lock()
	for _, e := range h.faults {
		status.Faults = append(status.Faults, fmt.Sprintf("%s, since %s", e.Fault, e.At.Format("15:04:05.000")))
	}
	h.mu.Unlock()
	_ = json.NewEncoder(w).Encode(status)
}

func statusOf(n profiles.Node, roles *profiles.Roles, known bool) nodeStatus {
	out := nodeStatus{Name: n.Name, Kind: n.Kind, Role: n.Role, Group: n.Group, PID: n.PID, Address: n.Address}
	switch role := roles.Of(n); {
	case n.PID == 0:
		out.Role = "down"
	case role.Name != "":
		out.Role = role.String()
		out.placeIn(roles)
	case known && n.Role == profiles.RoleBroker:
		out.Role = "broker, not registered"
	}
	return out
}

// placeIn fills in how a broker stands in its group.
func (n *nodeStatus) placeIn(roles *profiles.Roles) {
	for _, g := range roles.Groups {
		if g.Name != n.Group {
			continue
		}
		end := int64(-1)
		for _, r := range g.Replicas {
			if r.Address == g.Master {
				end = r.Offset
			}
		}
		for _, r := range g.Replicas {
			if r.Address != n.Address {
				continue
			}
			n.Epoch, n.InSync = g.Epoch, r.InSync
			if lag := end - r.Offset; end >= 0 && r.Offset >= 0 {
				n.Lag = &lag
			}
		}
	}
}

// errNotUp says that there is no cluster to speak to, errSilent that it cannot be reached.
var (
	errNotUp  = errors.New("no cluster is up: start one, for example with `rmqbench cluster up go-controller`")
	errSilent = errors.New("does not answer")
)

// tellCluster makes a request of the cluster that is up in dir.
func (s *state) tellCluster(ctx context.Context, dir, what string, in, out any) error {
	dir, err := s.clusterDir(dir)
	if err != nil {
		return err
	}
	u, err := readUp(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return wrong(errNotUp)
	case err != nil:
		return wrong(fmt.Errorf("reading where the cluster is: %w", err))
	case !u.answers(ctx):
		return wrong(fmt.Errorf("the cluster in %s %w: %s", dir, errSilent, u.whySilent()))
	}
	answer, err := u.post(ctx, what, in)
	if err != nil {
		return failed(fmt.Errorf("asking the cluster: %w", err))
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(answer.Body, 1<<16))
		err := errors.New(strings.TrimSpace(string(text)))
		if answer.StatusCode == http.StatusBadRequest {
			return wrong(err)
		}
		return failed(err)
	}
	if out == nil {
		return nil
	}
	return json.NewDecoder(answer.Body).Decode(out)
}

func (u *up) post(ctx context.Context, what string, in any) (*http.Response, error) {
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+u.Control+"/"+what, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+u.Token)
	r.Close = true
	return http.DefaultClient.Do(r)
}

// whySilent is for a cluster that does not answer. Its file stays: a folder may be
// shared by machines, and only on its own can a cluster be reached.
func (u *up) whySilent() string {
	if here, _ := os.Hostname(); u.Host != "" && u.Host != here {
		return fmt.Sprintf("it was started on %s, and this is %s; type that there, or name another folder with --dir", u.Host, here)
	}
	return fmt.Sprintf("it has ended with the rmqbench that held it (process %d); `rmqbench cluster down` removes what it left", u.PID)
}

// answers reports whether the process that holds the cluster is there.
func (u *up) answers(ctx context.Context) bool {
	d := net.Dialer{Timeout: 10 * time.Second}
	conn, err := d.DialContext(ctx, "tcp", u.Control)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
