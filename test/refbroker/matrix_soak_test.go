//go:build soak && java

package refbroker_test

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
)

// TestSoakMatrix lets every pair of a Go and a Java broker replicate, by Java's own
// replication without controllers and under controllers of either kind, and prints
// the table of docs/internals/measurements.md. Without controllers a pair passes when the
// slave serves all that its master serves, also after it was killed; with them, when
// the first master is killed under load, the other one takes its place, and all
// that either acknowledged is there.
func TestSoakMatrix(t *testing.T) {
	names := map[bool]string{false: "Go", true: "Java"}
	pairs := [][2]bool{{false, false}, {false, true}, {true, false}, {true, true}}
	var table strings.Builder
	table.WriteString("| master → slave |")

	for _, p := range pairs {
		fmt.Fprintf(&table, " %s → %s |", names[p[0]], names[p[1]])
	}

	table.WriteString("\n|---|---|---|---|---|\n")

	for _, row := range []struct {
		name string
		pair func(t *testing.T, master, slave bool)
	}{
		{"no controller", func(t *testing.T, master, slave bool) { replicate(t, master, slave) }},
		{"Go controller", func(t *testing.T, master, slave bool) {
			conf, addrs := controllerConf(t, 1)
			goNode(t, "controller", conf[0])
			newReplicaSet(t, addrs, master, slave).run(syscall.SIGKILL)
		}},
		{"Java controller", func(t *testing.T, master, slave bool) {
			conf, addrs := controllerConf(t, 1)
			javaNode(t, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf[0])
			newReplicaSet(t, addrs, master, slave).run(syscall.SIGKILL)
		}},
	} {
		fmt.Fprintf(&table, "| %s |", row.name)

		for _, p := range pairs {
			name := row.name + "/" + names[p[0]] + " to " + names[p[1]]
			tried := false // -run may leave some out
			passes := t.Run(name, func(t *testing.T) {
				tried = true
				row.pair(t, p[0], p[1])
			})

			switch {
			case !tried:
				table.WriteString(" – |")
			case passes:
				table.WriteString(" passes |")
			default:
				table.WriteString(" FAILS |")
			}
		}

		table.WriteString("\n")
	}

	t.Log("\n" + table.String())
}
