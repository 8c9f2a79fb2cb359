package grpcapi

import (
	"fmt"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

func TestParseHandle(t *testing.T) {
	for handle, want := range map[string]string{
		"5 1700000000000 30000 2 0 broker-a 3 7 4096": "broker-a 3 false",
		"5 1700000000000 30000 2 2 broker-a 0 7":      "broker-a 0 true",
		"an opaque handle of another server":          " -1 false",
		"":                                            " -1 false",
	} {
		if broker, queue, retry := ParseHandle(handle); fmt.Sprintf("%s %d %t", broker, queue, retry) != want {
			t.Errorf("%q: got %q, %d, %t, want %s", handle, broker, queue, retry, want)
		}
	}
}

func TestCheckSendSize(t *testing.T) {
	limited := &v2.Settings{PubSub: &v2.Settings_Publishing{Publishing: &v2.Publishing{MaxBodySize: 100}}}
	if CheckSendSize(limited, 100) != nil || CheckSendSize(limited, 101) == nil {
		t.Error("want 100 bytes to be the largest send")
	}
	if err := CheckSendSize(nil, 101); err != nil {
		t.Errorf("a proxy that names no limit: %v", err)
	}
}
