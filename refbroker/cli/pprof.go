package cli

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/pprof"
	"net/netip"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/net/netutil"
)

// Limits of the pprof endpoint, which is outside the node's memory budget.
const (
	maxPprofConns     = 16
	pprofIdleTimeout  = 10 * time.Second
	pprofCloseTimeout = 2 * time.Second
)

// registerPprof adds --pprof. It is a flag and not a setting, so that no request can turn the endpoint on or move it.
func (f *nodeFlags) registerPprof(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.pprofAddress, "pprof", "",
		"serve Go's profiles at `[HOST:]PORT`, without authentication; HOST is 127.0.0.1 by default")
}

// withPprof returns run, with the pprof endpoint around it if that was asked for. The endpoint thus also covers the
// recovery of the store and the shutdown.
func (f *nodeFlags) withPprof(run runNode) runNode {
	return func(cmd *cobra.Command, log *slog.Logger) error {
		if f.pprofAddress == "" {
			stopHeapSampling()
			return run(cmd, log)
		}

		listener, err := listenPprof(f.pprofAddress)
		if err != nil {
			return usagef("--pprof %s: %w; want [HOST:]PORT with a free port, such as 6060", f.pprofAddress, err)
		}
		defer servePprof(listener, f.pprofAddress, log)()

		return run(cmd, log)
	}
}

// stopHeapSampling turns off what the runtime does in every program that could write a heap profile.
var stopHeapSampling = sync.OnceFunc(func() { runtime.MemProfileRate = 0 })

func listenPprof(address string) (net.Listener, error) {
	if !strings.Contains(address, ":") {
		address = ":" + address
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	return net.Listen("tcp", net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port))
}

// servePprof serves profiles until stop is called. stop ends a CPU profile or trace in progress, and sends it.
func servePprof(listener net.Listener, address string, log *slog.Logger) (stop func()) {
	mux := http.NewServeMux() // without pprof.Cmdline, because arguments may be settings with credentials
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	serving, cancel := context.WithCancel(context.Background())
	server := &http.Server{
		Handler:           requireOwnHost(mux, listener, address),
		BaseContext:       func(net.Listener) context.Context { return serving },
		ReadHeaderTimeout: pprofIdleTimeout,
		IdleTimeout:       pprofIdleTimeout,
		MaxHeaderBytes:    8 << 10,
	}

	server.RegisterOnShutdown(cancel)
	go func() {
		if err := server.Serve(netutil.LimitListener(listener, maxPprofConns)); !errors.Is(err, http.ErrServerClosed) {
			log.Error("the pprof endpoint has failed", "err", err)
		}
	}()

	log.Info("serving profiles", "url", "http://"+listener.Addr().String()+"/debug/pprof/")
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), pprofCloseTimeout)
		defer cancel()
		if server.Shutdown(ctx) != nil {
			_ = server.Close() // a client that does not read must not keep the node alive
		}
	}
}

// requireOwnHost rejects requests whose Host header does not name the listener, which was opened for address. A web
// site can point its own name at this machine (DNS rebinding), but not an IP address. The port may differ, as it does
// through an SSH tunnel.
func requireOwnHost(next http.Handler, listener net.Listener, address string) http.Handler {
	name, _, _ := net.SplitHostPort(address) // empty if address is only a port
	loopback := listener.Addr().(*net.TCPAddr).IP.IsLoopback()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		ip, err := netip.ParseAddr(host)
		isOwnAddress := err == nil && (ip.IsLoopback() || !loopback)
		isOwnName := name != "" && strings.EqualFold(host, name)
		if isOwnAddress || isOwnName || strings.EqualFold(host, "localhost") {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, "Request profiles by IP address, from localhost, or by the name in --pprof.", http.StatusForbidden)
	})
}
