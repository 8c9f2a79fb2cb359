package rocketmq

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles/target"
	"rmqbench/refbroker/protocol"
)

// slowNameServers has the response time of each name server. They all know one broker.
type slowNameServers map[string]time.Duration

func (s slowNameServers) Invoke(ctx context.Context, address string, _ *protocol.Command) (*protocol.Command, error) {
	select {
	case <-time.After(s[address]):
		return &protocol.Command{Body: []byte(`{"brokerAddrTable":{"broker-a":{"brokerName":"broker-a"}}}`)}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestGroupsWithSlowNameServers(t *testing.T) {
	t.Parallel()

	transport := slowNameServers{"healthy": time.Millisecond, "busy": 3 * time.Second, "frozen": time.Hour}
	for name, test := range map[string]struct {
		nameServers []string
		timeout     time.Duration // of the caller
		wantGroups  int
	}{
		"the only one is busy":   {[]string{"busy"}, time.Minute, 1},
		"the only one is frozen": {[]string{"frozen"}, 2 * time.Hour, 0},
		"the first is frozen":    {[]string{"frozen", "healthy"}, 2 * time.Second, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()

				v := &inspector{target.Endpoints{NameServers: test.nameServers}, transport, new(target.Spec)}
				groups, err := v.Groups(ctx)
				if len(groups) != test.wantGroups || (err != nil) != (test.wantGroups == 0) {
					t.Errorf("Groups returned %v, %v; want %d groups", groups, err, test.wantGroups)
				}
			})
		})
	}
}
