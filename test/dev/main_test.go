//go:build e2e || java || soak

// These tests run refbroker dev as a process, and the examples of docs/guides/test-your-application.md against it.
package dev_test

import (
	"os/exec"
	"testing"

	"rmqbench/test/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m, 4) }

// devCommand prepares refbroker dev on free ports, with its temporary store in temp.
func devCommand(t testing.TB, temp string, args ...string) *exec.Cmd {
	cmd := exec.Command(harness.Program(t, "refbroker"), append([]string{"dev", "--free-ports"}, args...)...)
	cmd.Env = []string{"TMPDIR=" + temp}
	return cmd
}

// bannerPattern matches the addresses of the name server, the broker, the proxy and the readiness endpoint.
const bannerPattern = `name server +(\S+)\nbroker +(\S+) .*\ngRPC proxy +(\S+)\nreadiness +http://(\S+)/ready\n.*\n` +
	`.*boot success\n`
