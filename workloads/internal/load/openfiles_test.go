package load

import (
	"context"
	"errors"
	"math"
	"strings"
	"syscall"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/setup"
)

// greedyTarget is reached through a driver that needs more connections than any process may have.
type greedyTarget struct{ *target }

func (greedyTarget) ConnectionsPerClient(int) int { return math.MaxInt32 }

func TestLowFileLimitIsRefused(t *testing.T) {
	t.Parallel()
	tg := newTarget()
	cfg := configOf(tg, simplePlan(10, time.Second))
	cfg.Driver = greedyTarget{tg}

	_, err := Run(t.Context(), cfg)
	if !errors.Is(err, setup.ErrFileLimit) || !strings.Contains(err.Error(), "ulimit -n") || len(tg.groups) > 0 {
		t.Errorf("%v; %d groups were joined", err, len(tg.groups))
	}
}

// unconnectedTarget is reached through a driver that cannot connect, for the reason in remark.
type unconnectedTarget struct {
	*target
	remark string
}

func (u unconnectedTarget) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	done := cfg.Done
	cfg.Done = func(m *driver.Message, r driver.Result) {
		if r.Outcome == driver.Unsent {
			r.Broker = "broker-a"
			r.Remark = u.remark
		}
		done(m, r)
	}
	return u.target.NewProducer(ctx, cfg)
}

func TestShortageIsNoOutage(t *testing.T) {
	t.Parallel()

	for errno, outages := range map[syscall.Errno]int{syscall.ECONNREFUSED: 1, syscall.EMFILE: 0, syscall.EADDRNOTAVAIL: 0} {
		t.Run(errno.Error(), func(t *testing.T) {
			setUp := func(tg *target, cfg *Config) {
				cfg.Driver = unconnectedTarget{tg, "dial tcp: " + errno.Error()}
				tg.plant = func(m *driver.Message) anomaly {
					if m.Phase == 1 {
						return unsent
					}
					return noAnomaly
				}
			}

			status := results.Invalid
			if outages > 0 {
				status = results.Valid
			}

			runLocalAndRemoteAs(t, status, `
phases:
  before: {duration: 2s, arrivals: 100/s}
  during: {duration: 6s, arrivals: 100/s}
  after: {duration: 2s, arrivals: 100/s}`, setUp, func(t *testing.T, r *results.Run) {
				if len(r.Outages) != outages {
					t.Errorf("got %+v, want %d outages", r.Outages, outages)
				}
			})
		})
	}
}
