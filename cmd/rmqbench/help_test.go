package main

import (
	"regexp"
	"strings"
	"testing"
)

func TestHelpIsGrouped(t *testing.T) {
	t.Parallel()

	for args, want := range map[string]string{
		"--help":     `Run:.* capacity .*Analyse:.* gate .*Set up:.* init `,
		"run --help": `Target Flags:.*--namesrv.*Load Flags:.*--rate.*Output Flags:.*--json.*Kubernetes Flags:.*--kube-namespace`,
		"list":       `steady.*with faults:.*chaos.*running:.*kafka-external.*refbroker:.*go-single.*RocketMQ:.*mixed-controller.*brokers:.*kafka-3`,
	} {
		if stdout, _, _ := execute(t, strings.Fields(args)...); !regexp.MustCompile("(?s)" + want).MatchString(stdout) {
			t.Errorf("%s:\n%s", args, stdout)
		}
	}
}

func TestFormerNames(t *testing.T) {
	t.Parallel()

	for former, current := range map[string]string{
		"schema": "validate --schema",
		"capacity smoke --dry-run --slo send.p99<=1s":           "capacity smoke --dry-run --threshold send.p99<=1s",
		"run smoke --dry-run --allow-pod-faults --namespace mq": "run smoke --dry-run --allow-pod-faults --kube-namespace mq",
	} {
		got, stderr, code := execute(t, strings.Fields(former)...)
		if want, _, _ := execute(t, strings.Fields(current)...); code != exitOK || got != want {
			t.Errorf("%s: exit code %d: %s%s", former, code, got, stderr)
		}
	}
}
