package session

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/usage"
)

const startupPollInterval = 250 * time.Millisecond

// ErrNotReady means that an external cluster has not finished starting in time.
var ErrNotReady = i18n.Errorf("the cluster is not ready")

// Startup waits for an external cluster that is started together with the run, as by Docker Compose or a CI job.
//
// It waits only for what a start would change. Any other problem, such as a wrong port or a denied request, ends the wait
// without an error, and is left to Open, which explains it.
type Startup struct {
	Profile *profiles.Profile
	Access  wire.Access
	Timeout time.Duration
	Note    func(i18n.Message)
}

// missingPart is what a cluster lacks so far.
type missingPart struct {
	what i18n.Message
	err  error // nil if Open has a better explanation
}

// Await returns when the cluster can serve a run. After the timeout, its error wraps ErrNotReady.
func (s Startup) Await(ctx context.Context) error {
	deadline := time.Now().Add(s.Timeout)

	var announced string
	for {
		missing := s.findMissing(ctx)
		switch isLate := time.Now().After(deadline); {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case missing == nil, isLate && missing.err == nil:
			return nil
		case isLate:
			return i18n.Errorf("%w after %s: %w", ErrNotReady, s.Timeout, missing.err)
		case missing.what.Text != announced:
			announced = missing.what.Text
			s.Note(i18n.Sprintf("Waiting up to %s for %s", time.Until(deadline).Round(time.Second), missing.what))
		}

		driver.Sleep(ctx, startupPollInterval)
	}
}

// findMissing returns the first part of the cluster that is not up, in the order in which the parts start, or nil.
func (s Startup) findMissing(ctx context.Context) *missingPart {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	p, err := s.Profile.Locate(ctx)
	if errors.Is(err, usage.Err) {
		return nil
	}
	if err != nil {
		return &missingPart{what: i18n.Sprintf("the address server"), err: err}
	}

	if isUp, err := s.probeAny(ctx, p.NameServers); !isUp {
		missing := &missingPart{what: i18n.Sprintf("a name server at %s", strings.Join(p.NameServers, ", "))}
		if err != nil {
			missing.err = i18n.Errorf("no name server is reachable; check the address and that it is up: %w", err)
		}
		return missing
	}

	if s.lacksMaster(ctx, p) {
		addresses := strings.Join(p.NameServers, ", ")
		return &missingPart{
			what: i18n.Sprintf("a broker to register with %s", addresses),
			err:  i18n.Errorf("no master has registered with %s; check that a broker is up, and its namesrvAddr", addresses),
		}
	}

	if isUp, err := s.probeAny(ctx, p.Endpoints); !isUp {
		missing := &missingPart{what: i18n.Sprintf("the endpoint %s", strings.Join(p.Endpoints, ", "))}
		if err != nil {
			missing.err = i18n.Errorf("no endpoint is reachable; check the address and that the server is up: %w", err)
		}
		return missing
	}
	return nil
}

// probeAny reports whether a server is up at one of the addresses, or there are none. The error is set if no address accepts
// a connection. That alone does not show that RocketMQ is up, because Docker accepts the connections to a published port
// before the server in the container does.
func (s Startup) probeAny(ctx context.Context, addresses []string) (isUp bool, err error) {
	type result struct {
		isUp    bool
		dialErr error
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	// An address that drops packets must not hide the others.
	results := make(chan result, len(addresses))
	for _, address := range addresses {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				results <- result{dialErr: err}
				return
			}

			_ = conn.Close()
			results <- result{isUp: !s.Profile.IsRocketMQ() || s.responds(ctx, address)}
		}()
	}

	var dialErrors []error
	for range addresses {
		r := <-results
		if r.isUp {
			return true, nil
		}
		dialErrors = append(dialErrors, r.dialErr)
	}

	if slices.Contains(dialErrors, nil) {
		return false, nil
	}
	return len(addresses) == 0, errors.Join(dialErrors...)
}

// responds reports whether a port has a service of any known kind. A failed TLS handshake shows one too.
func (s Startup) responds(ctx context.Context, address string) bool {
	service, _, err := s.Access.Identify(ctx, address, s.Profile.Protocol == profiles.GRPC)
	return err != nil || service != wire.ServiceUnknown
}

// lacksMaster reports whether the name servers say that the cluster has no master. A client-only run may not ask them.
func (s Startup) lacksMaster(ctx context.Context, p *profiles.Profile) bool {
	if p.ClientOnly() || len(p.NameServers) == 0 {
		return false
	}

	client := wire.NewInspector(s.Access)
	defer client.Close()

	return client.LacksMaster(ctx, p.NameServers, p.Cluster)
}
