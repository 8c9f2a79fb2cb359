package proxy

import (
	"math"
	"slices"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/timestamppb"

	"rmqbench/refbroker/protocol"
)

// TestUnicodeSpaces: tags and keys keep white space that Java does not trim or split at.
func TestUnicodeSpaces(t *testing.T) {
	t.Parallel()

	var q popRequest
	if err := q.setFilter(tags("sale\u3000 || \u00a0")); err != nil || !slices.Equal(q.tags, []string{"sale\u3000", "\u00a0"}) {
		t.Errorf("tags %q, %v", q.tags, err)
	}

	m := toMessage(&protocol.Message{Properties: "KEYS\x01a\u3000b c\x02"}, "T", "")
	if got := m.GetSystemProperties().GetKeys(); !slices.Equal(got, []string{"a\u3000b", "c"}) {
		t.Errorf("keys %q", got)
	}

	for tag, legal := range map[string]bool{"\u00a0": true, "\u202f": true, "\u3000": false} {
		b := propertyBuilder{p: &Proxy{}}
		if err := b.addTagAndKeys(&v2.SystemProperties{Tag: &tag}); (err == nil) != legal {
			t.Errorf("tag %q: %v", tag, err)
		}
	}
}

func TestExtremeNumbers(t *testing.T) {
	t.Parallel()

	b := propertyBuilder{p: &Proxy{config: DefaultConfig()}}
	if err := b.addDelivery(&v2.SystemProperties{DeliveryTimestamp: &timestamppb.Timestamp{Seconds: math.MaxInt64}}); err == nil {
		t.Errorf("the largest delivery time becomes %q", b.text)
	}

	policy := &protocol.GroupRetryPolicy{
		Type: "EXPONENTIAL", ExponentialRetryPolicy: &protocol.ExponentialRetryPolicy{
			Initial: 1 << 40, Max: math.MaxInt64, Multiplier: 1 << 30,
		},
	}
	if got := retryBackoff(policy, 3); got < time.Hour {
		t.Errorf("the next attempt is after %s", got)
	}
}

// TestUnlimitedRetries: with retryMaxTimes at its largest value, no message is a dead letter.
func TestUnlimitedRetries(t *testing.T) {
	t.Parallel()
	f := startFake(t)
	f.group.RetryMaxTimes = math.MaxInt32
	responses := dial(t, startProxy(t, f.addr, nil).Addr(), "c").receiveSoon(receiving("T", "g"))
	f.give(f.next(protocol.CodePopMessage), popNow(), []string{"TAGS", "a"})
	if got := <-responses; len(got.messages) != 1 {
		t.Errorf("%+v", got)
	}
}
