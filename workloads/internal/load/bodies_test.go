package load_test

import (
	"fmt"
	"testing"

	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/language"
)

// Tiny, large and compressed bodies are accounted for, by consumers and when the topics are read back. The broker's
// limit lets the compressed ones pass only if they really are.
func TestBodySizesAndCompression(t *testing.T) {
	t.Parallel()

	for name := range drivers {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			t.Parallel()

			lz4, zstd := "lz4", "zstd"
			if name != "wire" {
				lz4, zstd = "zlib", "zlib"
			}

			plan, err := language.Parse("test.yaml", fmt.Appendf(nil, `
producers:
  tiny: {size: 1B, properties: {region: cn}, keys: uniform, timeout: 1m}
  mixed: {size: {from: 1B, to: 80B}, batch: 8, timeout: 1m}
  large: {size: 5MiB, timeout: 1m}
  a: {size: 6MiB, content: zero, compression: zlib, timeout: 1m}
  b: {size: 6MiB, content: zero, compression: %s, timeout: 1m}
  c: {size: 6MiB, content: zero, compression: %s, timeout: 1m}
consumers: {readers: }
phases:
  small: {messages: 203, arrivals: {tiny: max, mixed: max}}
  big: {messages: 4, arrivals: {large: 10/s, a: 10/s, b: 10/s, c: 10/s}}
  drain: {duration: 2m}
thresholds: [lost == 0, corrupt == 0, foreign == 0, disappeared == 0, acked == 207, received == 207]`, lz4, zstd), nil)
			if err != nil {
				t.Fatal(err)
			}

			c := start(t, refbroker.Config{
				Broker: map[string]string{
					"maxMessageSize": "5500000", "brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "600000",
				},
			})

			r, err := load.Run(t.Context(), configFor(t, name, []string{c.NameServer()}, plan))
			if err != nil {
				t.Fatal(err)
			}

			for _, th := range r.Thresholds {
				if th.State() == results.Refuted {
					t.Errorf("%+v; rejections %+v", th, r.Rejections)
				}
			}

			for p, o := range r.Operations {
				if p.Name == "big" && o.Group == "" && o.Bytes != 23<<20 {
					t.Errorf("%s counts %d bytes, want those before compression", o.Name, o.Bytes)
				}
			}
		})
	}
}
