// Package ui serves the pages of `rmqbench ui`: the list of the runs in a directory, one run, and comparisons.
//
// It only reads the directories of runs, also for a run in progress, so no browser can block a run. It never sends a
// file: every response is rendered from parsed records, and all reading goes through runFiles.
//
// The state of a page is its URL. The server renders HTML for that state, first as a whole page and then as
// server-sent events, whose elements replace those with the same ID.
package ui

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/net/netutil"
	"golang.org/x/sync/semaphore"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// Limits on what browsers can cause.
const (
	maxConnections = 128
	maxStreams     = 32
	ioTimeout      = 10 * time.Second
	reconnectGrace = time.Second

	// A page pauses between redraws for redrawPause times their CPU time, so they take 1% of a core.
	redrawPause    = 100
	maxRedrawPause = 30 * time.Second // one slow redraw, such as the first of a long run, must not freeze the plots
	// Inside a generator, all requests together may take workBurst of CPU time, and then 1/workPause of a core.
	workPause = 10
	workBurst = 5 * time.Second
)

// Options configure a Server.
type Options struct {
	Dir  string          // holds the runs, or is one; it need not exist yet
	Lang locale.Language // of pages whose URL names none
	// Recover completes the record of a killed run, as ledger.Recover does. It may be nil.
	Recover func(*results.Record)
}

// Server serves the pages until it is closed. It is safe for concurrent use.
type Server struct {
	URL string // of the list of runs, with a final slash

	opt         Options
	host        string // as it was given to Listen
	loopback    bool
	http        http.Server
	streams     *semaphore.Weighted
	closing     chan struct{}
	followed    atomic.Pointer[string]
	hasStreamed atomic.Bool // a page has asked for updates

	turn    *semaphore.Weighted // of one; it guards the rest
	paidAt  time.Time           // when the work so far fits into the share of workPause
	entries map[entryKey]*entry
	damaged map[string]bool // IDs of the runs whose pages have found problems
	opened  []*openRun      // the most recently used last
}

// Listen starts a server at a HOST:PORT address.
func Listen(address string, opt Options) (*Server, error) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}

	at := l.Addr().(*net.TCPAddr)
	s := &Server{
		URL:      "http://" + at.String() + "/",
		opt:      opt,
		loopback: at.IP.IsLoopback(),
		closing:  make(chan struct{}),
		streams:  semaphore.NewWeighted(maxStreams),
		turn:     semaphore.NewWeighted(1),
		paidAt:   time.Now(),
		entries:  map[entryKey]*entry{},
		damaged:  map[string]bool{},
	}

	s.host, _, _ = net.SplitHostPort(address) // Listen has accepted it
	if at.IP.IsUnspecified() {
		s.host, _ = os.Hostname() // without a name, only addresses are accepted
		s.URL = "http://localhost:" + strconv.Itoa(at.Port) + "/"
	}

	s.http = http.Server{
		Handler:           http.HandlerFunc(s.serveRequest),
		ReadHeaderTimeout: ioTimeout,
		IdleTimeout:       ioTimeout,
		MaxHeaderBytes:    64 << 10,
	}

	go func() { _ = s.http.Serve(netutil.LimitListener(l, maxConnections)) }() // it ends with Close
	return s, nil
}

// IsPublic reports whether other machines can reach the server.
func (s *Server) IsPublic() bool { return !s.loopback }

// Follow makes /run show the run with an ID, its path within Options.Dir. It also tells the server that it shares
// its process with a generator.
func (s *Server) Follow(id string) { s.followed.Store(&id) }

// Close sends open pages their last update, waiting at most reconnectGrace and ioTimeout, and stops the server. It must be
// called once.
func (s *Server) Close() error {
	close(s.closing)

	// A page reconnects whenever other plots come into view, and would miss the verdict if it did so just now.
	if s.hasStreamed.Load() {
		time.Sleep(reconnectGrace)
	}

	ctx, cancel := context.WithTimeout(context.Background(), ioTimeout)
	defer cancel()
	_ = s.streams.Acquire(ctx, maxStreams) // a browser that does not read goes without
	return s.http.Close()
}

// acceptsHost reports whether a Host header names this server. A foreign site can point its own name at this
// machine (DNS rebinding), but not an address. The port may differ, as through an SSH tunnel.
func (s *Server) acceptsHost(header string) bool {
	host := (&url.URL{Host: header}).Hostname()
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback() || !s.loopback
	}
	return host != "" && (strings.EqualFold(host, "localhost") || strings.EqualFold(host, s.host))
}

func (s *Server) serveRequest(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	q := s.newRequest(r.URL)
	header.Set("Content-Security-Policy", securityPolicy())
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Cache-Control", "no-store")
	header.Set("Allow", "GET")

	isLoadedByOtherSite := strings.HasSuffix(r.Header.Get("Sec-Fetch-Site"), "-site") &&
		r.Header.Get("Sec-Fetch-Dest") != "document"
	build := map[string]builder{
		"/": s.listPage, "/run": s.runPage, "/report": s.reportPage, "/compare": s.comparePage, "/capacity": s.capacityPage,
	}[q.Path]

	switch {
	case !s.acceptsHost(r.Host) || isLoadedByOtherSite: // other sites may link to a page, but not load it
		http.Error(w, q.Lang.Sprintf("Open this page by its IP address, as localhost, or by the name on which it listens."),
			http.StatusForbidden)
	case r.Method != http.MethodGet:
		w.WriteHeader(http.StatusMethodNotAllowed)
	case q.Path == "/favicon.ico":
		w.WriteHeader(http.StatusNoContent)
	case build == nil:
		http.NotFound(w, r)
	case r.Header.Get("Accept") == "text/event-stream":
		s.streamPage(r.Context(), w, q, build)
	default:
		if p, err := s.renderInTurn(r.Context(), q, build); err == nil {
			header.Set("Content-Type", "text/html; charset=utf-8")
			w.WriteHeader(cmp.Or(p.status, http.StatusOK))
			_ = sendText(w, p.html) // the browser has left
		}
	}
}

// streamPage sends the content of a page until it can no longer change.
func (s *Server) streamPage(ctx context.Context, w http.ResponseWriter, q *request, build builder) {
	if !s.streams.TryAcquire(1) {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	defer s.streams.Release(1)
	s.hasStreamed.Store(true)

	w.Header().Set("Content-Type", "text/event-stream")
	q.update = true

	var redrawAt time.Time
	for last := false; ; {
		q.brief = !last && (time.Now().Before(redrawAt) || q.Has("hidden"))
		p, err := s.renderInTurn(ctx, q, build)
		if err != nil || (p.html != "" && sendText(w, formatEvent("update", p.html)) != nil) {
			return
		}

		pause := time.Second
		switch {
		case last:
			_ = sendText(w, formatEvent("closed", q.shown)) // the stream ends anyway
			return
		case !p.Live:
			_ = sendText(w, formatEvent("done", ""))
			return
		case p.loading:
			pause = 0
		case !q.brief:
			redrawAt = time.Now().Add(min(redrawPause*p.cost, maxRedrawPause))
		}

		select {
		case <-ctx.Done():
			return
		case <-s.closing:
			last = true
		case <-time.After(pause):
		}
	}
}

var dataLines = strings.NewReplacer("\n", "\ndata:", "\r", "")

func formatEvent(name, data string) string {
	return "event:" + name + "\ndata:" + dataLines.Replace(data) + "\n\n"
}

func sendText(w http.ResponseWriter, text string) error {
	c := http.NewResponseController(w)
	deadlineErr := c.SetWriteDeadline(time.Now().Add(ioTimeout))
	_, err := io.WriteString(w, text)
	return errors.Join(deadlineErr, err, c.Flush())
}

// renderInTurn builds a page when it is the request's turn. Nothing is sent meanwhile, so a slow browser holds up no other.
// It fails only if ctx ends first.
func (s *Server) renderInTurn(ctx context.Context, q *request, build builder) (*page, error) {
	if err := s.turn.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer s.turn.Release(1)

	if wait := time.Until(s.paidAt) - workBurst*workPause; wait > 0 && s.followed.Load() != nil {
		select {
		case <-time.After(wait):
		case <-s.closing:
		}
	}

	began := time.Now()
	used := processTime()
	p := q.renderPage(build)
	p.cost = min(time.Since(began), processTime()-used) // the one includes waiting for a core, and the other the load
	s.paidAt = time.Now().Add(max(0, time.Until(s.paidAt)) + workPause*p.cost)
	return p, nil
}

// processTime returns the CPU time of the process.
func processTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for bad arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
