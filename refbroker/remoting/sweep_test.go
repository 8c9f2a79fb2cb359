package remoting

import (
	"errors"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/vnet/vnettest"
	"rmqbench/refbroker/protocol"
)

// The sweeper sleeps for long, but no timeout may be late because of that.
func TestCallsTimeOutWithinATick(t *testing.T) {
	t.Parallel()

	for _, timeout := range []time.Duration{30 * time.Millisecond, maxClientTick, 3210 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			network := vnettest.New(1, time.Microsecond)
			defer network.Close()

			silent, err := network.Attach(netip.MustParseAddr("10.0.0.1")).Listen("10.0.0.1:1")
			if err != nil {
				t.Fatal(err)
			}
			defer silent.Close()

			cl := NewClient(ClientOptions{Network: network.Attach(netip.MustParseAddr("10.0.0.2")), Timeout: timeout})
			defer cl.Close()

			for range 5 {
				time.Sleep(123 * time.Millisecond)
				start := time.Now()
				_, err := cl.Invoke(t.Context(), "10.0.0.1:1", protocol.NewRequest(1, nil))
				if late := time.Since(start) - timeout; !errors.Is(err, ErrTimeout) || late < 0 || late > clientTick+time.Millisecond {
					t.Errorf("timeout %v: %v, %v late", timeout, err, late)
				}
			}
		})
	}
}
