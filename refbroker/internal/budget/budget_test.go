package budget

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

const (
	kib       = 1 << 10
	testLimit = 1024 * kib
)

// openHolding returns an account that holds n bytes and releases them when it is evicted.
func openHolding(b *Budget, n int64) *Account {
	var a *Account
	a = b.Open(0, func() { a.Release(a.Held()) })
	a.Charge(n)
	return a
}

func reserveAsync(a *Account, n int64) chan error {
	done := make(chan error, 1)
	go func() { done <- a.Reserve(n, nil) }()
	synctest.Wait()
	return done
}

func TestHeavyAccountsWaitWhileLightOnesAreServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testLimit)
		first := openHolding(b, 400*kib)
		heavy := openHolding(b, 500*kib)
		light := openHolding(b, 0)
		done := reserveAsync(heavy, 10*kib)
		if len(done) != 0 {
			t.Fatal("the heavy account got the last free memory")
		}
		if !light.TryReserve(10 * kib) {
			t.Fatal("the light account has to wait")
		}

		first.Release(400 * kib)
		if err := <-done; err != nil || b.Used() != 520*kib || heavy.Held() != 510*kib {
			t.Errorf("after a release: %v, %d bytes used, %d by the heavy account", err, b.Used(), heavy.Held())
		}

		time.Sleep(2 * stallTimeout)
		if first.Evicted() || heavy.Evicted() || light.Evicted() {
			t.Error("an account was evicted although back-pressure sufficed")
		}
	})
}

func TestStallEvictsThoseThatSitOnMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testLimit)
		passing := openHolding(b, 380*kib)
		sitting := openHolding(b, 300*kib)
		lighter := openHolding(b, 250*kib)
		done := reserveAsync(openHolding(b, 0), 260*kib)
		passing.Release(200 * kib) // its request ends, and the next one arrives
		passing.Charge(200 * kib)
		time.Sleep(stallTimeout - time.Nanosecond)
		if len(done) != 0 || sitting.Evicted() {
			t.Fatal("memory was taken before the stall timeout")
		}
		if err := <-done; err != nil || !sitting.Evicted() || passing.Evicted() || lighter.Evicted() {
			t.Errorf("%v; evicted: sitting %t, passing %t, lighter %t", err, sitting.Evicted(), passing.Evicted(), lighter.Evicted())
		}
	})
}

func TestChargeBeyondTheLimitEvictsTheHeaviest(t *testing.T) {
	b := New(testLimit)
	heavy := b.Open(kib, func() {})
	light := b.Open(kib, func() {})
	heavy.Charge(900 * kib)
	light.Charge(200 * kib)
	if !heavy.Evicted() || light.Evicted() {
		t.Fatalf("evicted: heavy %t, light %t", heavy.Evicted(), light.Evicted())
	}

	light.Charge(kib)
	if light.Evicted() || b.Used() != 1102*kib || light.TryReserve(kib) {
		t.Errorf("memory of a closed account must count, but evict nobody: %d bytes used, evicted %t", b.Used(), light.Evicted())
	}

	heavy.Release(900 * kib)
	light.Release(201 * kib)
	light.Close()
	if b.Used() != 0 || b.closedBytes.Load() != 0 {
		t.Errorf("at the end %d bytes are used, %d by closed accounts", b.Used(), b.closedBytes.Load())
	}
}

func TestLightAccountDisplacesTheHeaviest(t *testing.T) {
	b := New(testLimit)
	heavy := b.Open(0, func() {})
	light := b.Open(0, func() {})
	heavy.Charge(testLimit)
	if !light.TryReserve(testLimit/lightShare) || !heavy.Evicted() || light.TryReserve(1) {
		t.Errorf("the light account holds %d bytes; the heavy one is evicted: %t", light.Held(), heavy.Evicted())
	}
}

func TestTooManyConnectionsEvictTheIdlest(t *testing.T) {
	b := New(testLimit)
	open := func() *Account { return b.Open(testLimit/4, func() {}) }
	active := open()
	idle := open()
	newer := open()
	active.TryReserve(1)
	if newest := open(); !idle.Evicted() || active.Evicted() || newer.Evicted() || newest.Evicted() {
		t.Errorf("evicted: idle %t, active %t, newer %t, newest %t", idle.Evicted(), active.Evicted(), newer.Evicted(),
			newest.Evicted())
	}
}

func TestReserveFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(testLimit)
		a := openHolding(b, 500*kib)
		if err := a.Reserve(800*kib, nil); !errors.Is(err, ErrTooLarge) {
			t.Errorf("most of the budget: %v", err)
		}

		done := reserveAsync(a, 500*kib)
		a.Close()
		if err := <-done; !errors.Is(err, ErrCanceled) || b.Used() != 500*kib {
			t.Errorf("closed while it waits: %v, %d bytes used", err, b.Used())
		}
	})
}
