//go:build e2e

package pop

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// popModel is what the members of a group know about the sent messages.
type popModel struct {
	mu     sync.Mutex
	left   map[string]bool // not acknowledged
	late   map[string]bool // acknowledged or postponed when they may already have been revived
	killed bool            // acknowledged messages may be redelivered
	wrong  []string
}

// TestPopModel: members pop, acknowledge, postpone and forget messages at random, while the
// broker is stopped, killed and restarted. In the end each message is acknowledged.
// Acknowledged messages are redelivered only after a kill.
func TestPopModel(t *testing.T) {
	t.Parallel()

	for _, kill := range []bool{false, true} {
		t.Run(fmt.Sprint("killed ", kill), func(t *testing.T) {
			t.Parallel()

			seed := rand.Uint64()
			t.Logf("seed %d", seed)
			random := rand.New(rand.NewPCG(seed, 0))
			cfg := brokertest.Config(storetest.TempDir(t))
			brokertest.WithFastRevive(&cfg)
			cfg.FlushConsumerOffsetInterval = 100

			m := &popModel{left: map[string]bool{}, late: map[string]bool{}}
			for life := range 4 {
				p := startWith(t, cfg)
				for i := range 60 {
					body := fmt.Sprint("m", life*60+i)
					m.left[body] = true
					p.Send("T", int32(i%4), body, "")
				}

				var members sync.WaitGroup
				for range 4 {
					r := rand.New(rand.NewPCG(random.Uint64(), 0))
					members.Go(func() { m.consume(p, r, life == 3) })
				}

				members.Wait()

				if kill && life < 3 {
					m.killed = true
					p.Conn.Close()
					if err := p.b.Kill(); err != nil {
						t.Fatal(err)
					}
					continue
				}

				p.close()
			}

			if len(m.left) > 0 || len(m.wrong) > 0 {
				t.Errorf("never acknowledged: %v; acknowledged, and came again: %v", slices.Sorted(maps.Keys(m.left)), m.wrong)
			}
		})
	}
}

// consume acts as one member, for a few pops or until nothing is left.
func (m *popModel) consume(p *connectedBroker, r *rand.Rand, toTheEnd bool) {
	own := &connectedBroker{p.WithConn(p.member().c), p.b}
	defer own.Conn.Close()

	for i := 0; i < 12 || toTheEnd; i++ {
		m.mu.Lock()
		done := toTheEnd && len(m.left) == 0
		m.mu.Unlock()

		if done {
			return
		}

		got := own.Pop("G", "T", "maxMsgNums", number(r.IntN(8)+1), "invisibleTime", number(r.IntN(1000)+1), "pollTime", "200")
		for j := range got.Messages {
			m.handle(own, string(got.Messages[j].Body), &got.Info[j], r.IntN(10))
		}
	}
}

// handle acknowledges seven messages of ten, postpones one and forgets two.
func (m *popModel) handle(p *connectedBroker, body string, info *protocol.PopInfo, dice int) {
	switch {
	case dice < 7:
		if resp := p.Call(protocol.CodeAckMessage, brokertest.AckFields("G", "T", info), nil); resp.Status != 0 {
			p.T.Errorf("ack of %s: code %d %s", body, resp.Status, resp.Remark)
		}
	case dice < 8:
		p.Call(protocol.CodeChangeMessageInvisibleTime, brokertest.AckFields("G", "T", info, "invisibleTime", "300"), nil)
	}

	m.mu.Lock()
	defer m.mu.Unlock()

	now := time.Now().UnixMilli()
	if !m.left[body] && !m.late[body] && !m.killed && now < info.PopTime+info.InvisibleTime {
		m.wrong = append(m.wrong, body)
	}
	if dice < 8 && now >= info.PopTime+info.InvisibleTime+reviveMargin {
		m.late[body] = true
	}
	if dice < 7 {
		delete(m.left, body)
	}
}
