package main

import (
	"strings"
	"testing"

	"rmqbench/refbroker"
)

func TestMessageTextIsEscaped(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	names := " -n " + cluster.NameServer()
	if out, code := execute(t, "sendMessage -t broker-a -p body\x1b[2J -k key\x1b[8m"+names); code != 0 {
		t.Fatal(out)
	}

	await(t, "printMsg -t broker-a"+names, "BODY: body")
	if out, _ := execute(t, "printMsg -t broker-a"+names); strings.Contains(out, "\x1b") || !strings.Contains(out, `key\u001b[8m`) {
		t.Errorf("printMsg prints %q", out)
	}
}
