package runner

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/rpc"
)

// The environment of a generator process.
const (
	TokenEnv = "RMQBENCH_TOKEN"       // the secret that the generator shares with its coordinator
	IndexEnv = "JOB_COMPLETION_INDEX" // the generator's index, from 0; Kubernetes sets it in the pods of an Indexed Job
)

// MaxGenerators is the largest size of a Fleet.
const MaxGenerators = 1000

// AnyIndex is the index of a generator that lets the coordinator assign its index.
const AnyIndex = -1

// Fleet is a set of generator processes that share the load of runs, one run at a time. The process that holds the Fleet is
// their coordinator. Jobs can be prepared for a new Fleet, and run once StartLocal or Await has succeeded.
//
// A generator exits when its connection ends, so no generator outlives the coordinator. A lost generator is not replaced.
type Fleet struct {
	// Elsewhere says that the generators run on other machines, which cannot reach a cluster that a run starts.
	Elsewhere bool
	// Joined, if it is not nil, is called by Await for each generator that has connected.
	Joined func(index int, host string)

	generators []load.GeneratorConn // by index
	children   []child
	lost       error // only in the placeholder fleet of a Remote: why a remote process was lost
}

// child is a generator process of StartLocal.
type child struct {
	process *os.Process
	exited  chan struct{}
}

// NewFleet returns a fleet of n generators, none of which is connected yet.
func NewFleet(n int) *Fleet { return &Fleet{generators: make([]load.GeneratorConn, n)} }

// checkPlan returns an error if a generator would have no share of a phase that ends by count. f may be nil.
func (f *Fleet) checkPlan(plan *workloads.Plan) error {
	if f == nil {
		return nil
	}

	n := len(f.generators)
	for _, ph := range plan.Phases {
		few := func(a workloads.Arrivals) bool { return a.Concurrency > 0 && a.Concurrency < n }
		if ph.OpenEnded() && (ph.Messages < int64(n) || slices.ContainsFunc(ph.Arrivals, few)) {
			return i18n.Errorf("phase %s has fewer messages or senders than there are generators (%d): use fewer generators", ph.Name, n)
		}
	}

	return nil
}

// StartLocal starts the generators as child processes, and waits until they have connected. The coordinator's address is
// appended to command, and the program must call ServeGenerator with this address and the values of TokenEnv and IndexEnv.
// The caller must close the fleet even after an error.
func (f *Fleet) StartLocal(ctx context.Context, command []string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return i18n.Errorf("listening for generators: %w", err)
	}
	defer listener.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	token := rand.Text()
	for i := range f.generators {
		cmd := exec.Command(command[0], slices.Concat(command[1:], []string{listener.Addr().String()})...)
		cmd.Env = append(os.Environ(), TokenEnv+"="+token, IndexEnv+"="+strconv.Itoa(i))
		cmd.Stderr = os.Stderr                                // shows a crash; the generator's log goes to the run's log
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // only the coordinator gets Ctrl-C, and stops the load cleanly
		if err := cmd.Start(); err != nil {
			return i18n.Errorf("starting generator %d: %w", i, err)
		}

		exited := make(chan struct{})
		f.children = append(f.children, child{cmd.Process, exited})

		go func() {
			defer close(exited)
			_ = cmd.Wait() // ProcessState has the result
			cancel(i18n.Errorf("generator %d ended before the run began: %s", i, cmd.ProcessState.String()))
		}()
	}

	return f.Await(ctx, listener, token)
}

// hello is the first request of a generator.
type hello struct {
	Index int
	Host  string
	Tool  results.Tool
}

const helloMethod rpc.Method[hello, rpc.None] = "hello"

// Await accepts connections until all generators have connected, and then closes the listener. It ignores peers that do not
// have the token. It returns an error if a generator is a different build of rmqbench, and the cause of ctx if ctx ends
// first.
func (f *Fleet) Await(ctx context.Context, listener net.Listener, token string) error {
	defer listener.Close()

	config, err := fleetTLS(token)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	type arrival struct {
		hello
		conn *rpc.Conn
	}
	arrivals := make(chan arrival)
	go func() {
		for {
			stream, err := listener.Accept()
			if err != nil {
				cancel(i18n.Errorf("listening for generators: %w", err))
				return
			}

			rpc.New(tls.Server(stream, config), func(conn *rpc.Conn) {
				helloMethod.Handle(conn, func(_ context.Context, h hello) (rpc.None, error) {
					select {
					case arrivals <- arrival{h, conn}:
					case <-ctx.Done():
						conn.Close()
					}
					return rpc.None{}, nil
				})
			})
		}
	}()

	for f.freeIndex() >= 0 {
		select {
		case a := <-arrivals:
			if err := f.admit(a.hello, a.conn); err != nil {
				a.conn.Close()
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}

	return nil
}

// freeIndex returns the first index that has no generator, or -1. When a generator on another machine disconnects, its index
// becomes free, because the user can start the generator again.
func (f *Fleet) freeIndex() int {
	return slices.IndexFunc(f.generators, func(g load.GeneratorConn) bool {
		return g.Conn == nil || (f.Elsewhere && g.Conn.Context().Err() != nil)
	})
}

func (f *Fleet) admit(h hello, conn *rpc.Conn) error {
	if h.Index == AnyIndex { // Await calls admit only while an index is free
		h.Index = f.freeIndex()
		f.generators[h.Index] = load.GeneratorConn{}
	}

	switch own := identifyTool(); {
	case !sameBuild(h.Tool, own):
		return usagef("generator %d (%s) is rmqbench %s, but the coordinator is %s: use the same build for both",
			h.Index, h.Host, describeBuild(h.Tool), describeBuild(own))
	case h.Index < 0 || h.Index >= len(f.generators) || f.generators[h.Index].Conn != nil:
		return i18n.Errorf("generator %d (%s) was not expected: each index from 0 to %d may connect once", h.Index, h.Host,
			len(f.generators)-1)
	}

	f.generators[h.Index] = load.GeneratorConn{Conn: conn, Host: h.Host}
	if f.Joined != nil {
		f.Joined(h.Index, h.Host)
	}
	return nil
}

// fleetTLS returns the TLS configuration for both ends of a connection. Both ends derive the same key from the token and
// trust no other key, so the token is never sent, and the target's credentials are sent encrypted.
func fleetTLS(token string) (*tls.Config, error) {
	if token == "" {
		return nil, usagef("%s is not set: give it the same value as for the coordinator", TokenEnv)
	}

	const name = "rmqbench"
	seed := sha256.Sum256([]byte(token))
	key := ed25519.NewKeyFromSeed(seed[:])

	cert := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		DNSNames:     []string{name},
		NotAfter:     time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC),
	}

	der, err := x509.CreateCertificate(rand.Reader, cert, cert, key.Public(), key)
	if err == nil {
		cert, err = x509.ParseCertificate(der)
	}
	if err != nil {
		return nil, err
	}

	trusted := x509.NewCertPool()
	trusted.AddCert(cert)

	return &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		ServerName:   name,
		RootCAs:      trusted,
		ClientCAs:    trusted,
		ClientAuth:   tls.RequireAndVerifyClientCert,
	}, nil
}

// Err returns an error once a generator has been lost, after which no run can succeed. f may be nil.
func (f *Fleet) Err() error {
	if f == nil {
		return nil
	}

	for i, g := range f.generators {
		if g.Conn != nil && g.Conn.Context().Err() != nil {
			return i18n.Errorf("generator %d (%s): %w", i, g.Host, context.Cause(g.Conn.Context()))
		}
	}

	return f.lost
}

// describe returns what is known about the generators before a run. f may be nil.
func (f *Fleet) describe() (all []results.GeneratorShare) {
	if f != nil {
		for i, g := range f.generators {
			all = append(all, results.GeneratorShare{Index: i, Host: g.Host})
		}
	}
	return all
}

// Close disconnects all generators, and kills and waits for the generators that are child processes.
func (f *Fleet) Close() {
	for _, g := range f.generators {
		if g.Conn != nil {
			g.Conn.Close()
		}
	}

	for _, c := range f.children {
		_ = c.process.Kill() // a generator has nothing to save, and may have exited already
		<-c.exited
	}
}
