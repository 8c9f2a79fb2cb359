package runner

import (
	"context"
	"crypto/tls"
	"net"
	"os"
	"time"

	"rmqbench/results/i18n"
	"rmqbench/workloads/internal/rpc"
)

// GeneratorOptions configure ServeGenerator.
type GeneratorOptions struct {
	Coordinator string // HOST:PORT
	Token       string
	Index       int           // from 0
	Wait        time.Duration // how long to redial a coordinator that is not up yet
}

// ServeGenerator connects to the coordinator of a Fleet, and generates its share of one run after the other. It
// returns nil when the coordinator has ended or is gone, after it has stopped the load.
func ServeGenerator(ctx context.Context, o GeneratorOptions) error {
	config, err := fleetTLS(o.Token)
	if err != nil {
		return err
	}
	stream, err := dialCoordinator(ctx, o)
	if err != nil {
		return i18n.Errorf("connecting to the coordinator: %w", err)
	}
	conn := rpc.New(tls.Client(stream, config))
	defer conn.Close()
	host, _ := os.Hostname() // only for messages
	if _, err := helloMethod.Call(ctx, conn, hello{o.Index, host, identifyTool()}); err != nil {
		return i18n.Errorf("connecting to the coordinator: %w", err)
	}
	select {
	case <-conn.Context().Done():
	case <-ctx.Done():
	}
	return nil
}

// dialCoordinator retries all errors, because the name of a pod resolves only once the pod has started.
func dialCoordinator(ctx context.Context, o GeneratorOptions) (net.Conn, error) {
	dialer := net.Dialer{Timeout: 5 * time.Second}
	for deadline := time.Now().Add(o.Wait); ; time.Sleep(time.Second / 2) {
		stream, err := dialer.DialContext(ctx, "tcp", o.Coordinator)
		if err == nil || ctx.Err() != nil || !time.Now().Before(deadline) {
			return stream, err
		}
	}
}
