//go:build e2e || java || soak

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// source is a cluster whose topics and groups outlast the runs on it.
type source struct {
	nameServer, broker string
	admin              *wire.Admin
}

func newEmptySource(t *testing.T, c profiles.Cluster) *source {
	s := &source{nameServer: c.NameServers()[0], broker: harness.Broker(c)}
	var err error
	s.admin, err = wire.NewAdmin(wire.Options{NameServers: c.NameServers()})
	harness.Must(t, err)
	t.Cleanup(func() { _ = s.admin.Close() })
	return s
}

func (s *source) create(t *testing.T, topic string, queues int, groups ...string) {
	_, err := s.admin.CreateTopics(t.Context(), []string{topic}, queues, "")
	harness.Must(t, err)
	for _, group := range groups {
		_, err := s.admin.CreateGroup(t.Context(), driver.GroupConfig{Name: group})
		harness.Must(t, err)
	}
}

// prepare returns a client-only run that has not been started.
func (s *source) prepare(t *testing.T, workload string, args ...string) *command {
	return rmqbench(t,
		append([]string{"run", workload, "--namesrv", s.nameServer, "--yes", "--set", "provision=false", "--out", "run"}, args...)...)
}

// prepareText is prepare for the text of a workload.
func (s *source) prepareText(t *testing.T, text string, args ...string) *command {
	c := s.prepare(t, "own.yaml", args...)
	harness.Must(t, os.WriteFile(filepath.Join(c.dir, "own.yaml"), []byte(text), 0o600))
	return c
}

// runText runs the text of a workload, which must pass. A stall of the machine does not make the run invalid.
func (s *source) runText(t *testing.T, text string, args ...string) *results.Run {
	c := s.prepareText(t, text, append(args, "--set", "limits.lateness=1m")...)
	c.run(t, 0)
	return &c.record(t, "run").Run
}
