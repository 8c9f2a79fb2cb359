// Package exporter publishes a node's metrics with the settings, names and labels of Java's nodes
// (BrokerMetricsManager and its siblings). Nodes record into Prometheus instruments. The exporter serves them for
// scrapes, or converts them to OTLP and pushes them to a collector or the log at intervals, from one goroutine.
//
// The conversion does not use OpenTelemetry's Prometheus bridge, which yields only cumulative floats with
// string attributes: metricsInDelta, and Java's integer values and typed attributes, would be lost.
package exporter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"golang.org/x/net/netutil"

	"rmqbench/refbroker/internal/vnet"
)

// Settings are Java's settings for the metrics of a node. Times are milliseconds.
type Settings struct {
	Type  string `conf:"metricsExporterType"` // a name of types, or its number
	Label string `conf:"metricsLabel"`        // more labels, "name:value,name:value"
	Delta bool   `conf:"metricsInDelta"`      // reset the counts after each push; no effect on Prometheus

	Port int    `conf:"metricsPromExporterPort"` // 0: any free port
	Host string `conf:"metricsPromExporterHost"` // empty: where the node listens

	Target   string `conf:"metricsGrpcExporterTarget"`            // http://host:port of a collector, or [https://]host:port
	Header   string `conf:"metricsGrpcExporterHeader"`            // of each request, "name:value,name:value"
	Timeout  int64  `conf:"metricGrpcExporterTimeOutInMills"`     // 0: the interval
	Interval int64  `conf:"metricGrpcExporterIntervalInMills"`    // of OTLP_GRPC
	LogEvery int64  `conf:"metricLoggingExporterIntervalInMills"` // the interval of LOG

	Network vnet.Network // of the node; nil: TCP
}

// exporterTypes are the values of metricsExporterType, by their numbers.
var exporterTypes = []string{"DISABLE", "OTLP_GRPC", "PROM", "LOG"}

const (
	otlpGRPC = 1
	prom     = 2
)

// DefaultSettings returns Java's defaults: no exporter.
func DefaultSettings() Settings {
	return Settings{Type: exporterTypes[0], Port: 5557, Timeout: 3_000, Interval: 60_000, LogEvery: 10_000}
}

// Check returns an error for the first wrong setting.
func (s *Settings) Check() error {
	if s.kind() < 0 {
		return fmt.Errorf("metricsExporterType is %q, want one of %s", s.Type, strings.Join(exporterTypes, ", "))
	}
	if s.Port < 0 || s.Port > 65535 {
		return fmt.Errorf("metricsPromExporterPort is %d, want 0 to 65535", s.Port)
	}

	for _, t := range []struct {
		key            string
		value, minimum int64
	}{
		{"metricGrpcExporterTimeOutInMills", s.Timeout, 0},
		{"metricGrpcExporterIntervalInMills", s.Interval, 1},
		{"metricLoggingExporterIntervalInMills", s.LogEvery, 1},
	} {
		if t.value < t.minimum {
			return fmt.Errorf("%s is %d, want at least %d", t.key, t.value, t.minimum)
		}
	}

	_, labelErr := s.labels()
	_, headerErr := s.headers()
	_, targetErr := s.endpoint()
	if s.Target == "" {
		targetErr = nil
	}

	return cmp.Or(labelErr, headerErr, targetErr)
}

func (s *Settings) kind() int {
	if n, err := strconv.Atoi(s.Type); err == nil && n >= 0 && n < len(exporterTypes) {
		return n
	}
	return slices.Index(exporterTypes, strings.ToUpper(s.Type))
}

// Enabled reports whether the settings select an exporter and give it a target.
func (s *Settings) Enabled() bool { return s.kind() > 0 && (s.kind() != otlpGRPC || s.Target != "") }

var (
	labelName  = regexp.MustCompile(`.`)                 // any, as in Java: see illegalInLabelName
	headerName = regexp.MustCompile(`^[a-zA-Z0-9_.-]+$`) // of gRPC
)

func (s *Settings) labels() (map[string]string, error) {
	return parsePairs("metricsLabel", s.Label, labelName)
}

func (s *Settings) headers() (map[string]string, error) {
	return parsePairs("metricsGrpcExporterHeader", s.Header, headerName)
}

// parsePairs parses a setting of the form name:value,name:value.
func parsePairs(key, list string, names *regexp.Regexp) (map[string]string, error) {
	all := map[string]string{}
	for pair := range strings.SplitSeq(list, ",") {
		if pair == "" {
			continue
		}
		name, value, ok := strings.Cut(pair, ":")
		if !ok || !names.MatchString(name) {
			return nil, fmt.Errorf("%s has %q, want name:value,name:value", key, pair)
		}
		all[name] = value
	}

	return all, nil
}

// Exporter publishes the metrics of a node until it is closed. A nil Exporter does nothing.
type Exporter struct {
	addr     string // for scrapes, else ""
	shutdown func() error
}

// ErrListen means that the port for scrapes cannot be opened. Its text is the key of the setting.
var ErrListen = errors.New("metricsPromExporterPort")

// scopeLabel is the label with the name of Java's meter. In OTLP it is the instrumentation scope, not an attribute.
const scopeLabel = "otel_scope_name"

// Start exports the metrics of source, and adds the node's labels to each. host is the address on which the
// node listens. It returns nil if the settings enable no exporter. The error wraps ErrListen if the port for
// scrapes cannot be opened.
func Start(s *Settings, host string, labels prometheus.Labels, log *slog.Logger, source prometheus.Collector) (*Exporter, error) {
	if !s.Enabled() {
		if s.kind() > 0 {
			log.Warn("metrics are not exported: metricsGrpcExporterTarget is empty", "metricsExporterType", s.Type)
		}
		return nil, nil
	}

	all, err := s.labels()
	if err != nil {
		return nil, err
	}
	if s.Delta {
		all["aggregation"] = "delta"
	}

	maps.Copy(all, labels) // the node's own labels override those in the settings, and those of a metric override both
	registry := prometheus.NewRegistry()
	if err := registry.Register(source); err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}

	metrics := newLabelGatherer(registry, all, s.kind() == prom, log)
	if s.kind() != prom {
		return s.push(labels[scopeLabel], metrics, log)
	}

	l, err := vnet.OrTCP(s.Network).Listen(net.JoinHostPort(cmp.Or(s.Host, host), strconv.Itoa(s.Port)))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrListen, err)
	}
	return serve(l, metrics, log), nil
}

// Limits of the port for Prometheus, which is outside the node's memory budget.
const (
	maxConns   = 128
	maxScrapes = 8
)

func serve(l net.Listener, metrics prometheus.Gatherer, log *slog.Logger) *Exporter {
	addr := l.Addr().String()
	served := make(chan error, 1)
	options := promhttp.HandlerOpts{EnableOpenMetrics: true, MaxRequestsInFlight: maxScrapes}
	server := &http.Server{
		Handler:        promhttp.HandlerFor(metrics, options), // any path, as in Java
		ReadTimeout:    5 * time.Second,
		WriteTimeout:   30 * time.Second,
		MaxHeaderBytes: 8 << 10,
	}

	go func() { served <- server.Serve(netutil.LimitListener(l, maxConns)) }()
	log.Info("serving metrics", "url", "http://"+addr+"/metrics")

	return &Exporter{addr, func() error {
		err := stop(server)
		if ended := <-served; !errors.Is(ended, http.ErrServerClosed) {
			err = errors.Join(err, ended)
		}
		return err
	}}
}

// closeTimeout is how long Close waits for a running scrape, or for a last export.
const closeTimeout = time.Second

func stop(server *http.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := server.Shutdown(ctx)
	if err != nil {
		err = server.Close()
	}
	return err
}

// Addr returns the host:port for scrapes, "" if there is none.
func (e *Exporter) Addr() string {
	if e == nil {
		return ""
	}
	return e.addr
}

// Close stops the exporter. A collector or the log gets one last export.
func (e *Exporter) Close() error {
	if e == nil {
		return nil
	}
	return e.shutdown()
}
