//go:build !race

package clientgo

import (
	"context"
	"crypto/tls"
	"sync/atomic"
	"testing"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestAccess connects every kind of client that the driver makes to a target with TLS,
// and checks that requests are signed. No other test may connect at the same time,
// because the client has one setting of TLS for the whole process. The race detector
// would find races within the client.
func TestAccess(t *testing.T) {
	var signed, unsigned atomic.Int64
	hush := protocol.NewSecret("hush")
	server := remoting.NewServer(remoting.ServerOptions{TLS: remoting.TLSEnforcing})
	server.HandleDefault(func(r *remoting.Request) {
		if who, _ := r.Fields.Get(protocol.FieldAccessKey); who == "bench" && r.SignedWith(hush) {
			signed.Add(1)
		} else {
			unsigned.Add(1)
		}
		r.Error(protocol.RespTopicNotExist, "no route")
	})

	addr, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	d, err := New(driver.Options{Addresses: []string{addr.String()}, User: "bench", Password: "hush", TLS: new(tls.Config)})
	if err != nil {
		t.Fatal(err)
	}
	defer setTLS(false)

	producer := func(change func(*driver.ProducerConfig)) func() {
		return func() {
			cfg := driver.ProducerConfig{Group: "g", Instance: t.Name(), Topic: "t"}
			change(&cfg)
			if _, err := d.NewProducer(t.Context(), cfg); err == nil {
				t.Error("a producer without a route was made")
			}
		}
	}

	consumer := func(mode driver.Mode) func() {
		return func() {
			c, err := d.NewConsumer(t.Context(), driver.ConsumerConfig{Group: "g", Instance: t.Name() + "-c", Topic: "t", Mode: mode})
			if err == nil {
				_ = c.Close(context.Background())
			}
		}
	}
	for name, ask := range map[string]func(){
		"producer":    producer(func(*driver.ProducerConfig) {}),
		"transaction": producer(func(c *driver.ProducerConfig) { c.Transaction = true }),
		"request":     producer(func(c *driver.ProducerConfig) { c.Request = true }),
		"push":        consumer(driver.Push),
		"pull":        consumer(driver.Pull),
		"reply": func() {
			r, err := d.newReplier("g", t.Name()+"-r")
			if err != nil {
				t.Fatal(err)
			}
			_, _ = r.client.SendSync(t.Context(), primitive.NewMessage("t", []byte("x")))
			_ = r.Shutdown()
		},
	} {
		before := signed.Load()
		ask()
		if signed.Load() == before || unsigned.Load() > 0 {
			t.Errorf("%s: %d questions signed, %d in all not", name, signed.Load()-before, unsigned.Load())
		}
	}
}
