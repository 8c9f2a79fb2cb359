// Package budget bounds the memory that a node spends on its peers: connection buffers, partial frames, decoded
// requests, held polls and unwritten responses. Java has no counterpart; it limits each queue by its number of
// entries.
//
// A node has one Budget, and each connection has an Account in it. Three rules apply:
//
//   - Back-pressure. Memory that a connection can wait for is reserved first (Reserve). A
//     reservation must leave as much room as its account would then hold, so heavy
//     connections wait while light ones are still served.
//   - Eviction. The heaviest connections are closed if reservations stall because memory is
//     not released, or if memory that cannot wait (Charge) exceeds the limit.
//   - Connections. If the fixed costs of connections alone exceed three quarters of the
//     limit, those that have been idle longest are closed.
//
// The tables of a broker, which outlive connections, share a second bound of their own; see Table.
//
// All methods are safe for concurrent use. Below the limit, reserving and releasing take two atomic updates
// each, and no lock.
package budget

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Limits of a Budget, in bytes.
const (
	DefaultLimit = 256 << 20
	MinLimit     = 1 << 20
)

// stallTimeout is how long reservations wait without progress before connections are evicted.
const stallTimeout = 400 * time.Millisecond

// starvationRounds is the number of stallTimeouts of continuous waiting after which connections are evicted
// even though smaller reservations are still being granted.
const starvationRounds = 8

// lightShare is the divisor of the limit up to which an account does not wait for room, but
// displaces the heaviest ones: 64 KiB of the default limit.
const lightShare = 4096

var (
	// ErrEvicted is the reason for closing a connection that the budget has evicted.
	ErrEvicted = errors.New("the node's memory budget (maxRequestMemoryBytes) is exhausted")
	// ErrTooLarge means that a reservation would not fit even into an unused budget.
	ErrTooLarge = errors.New("too large for the node's memory budget (maxRequestMemoryBytes)")
	// ErrCanceled means that the connection or the request ended while a reservation waited.
	ErrCanceled = errors.New("canceled while waiting for memory")
)

// Settings configure a Budget. They are part of the configuration of every kind of node.
type Settings struct {
	MaxRequestMemory int64 `conf:"maxRequestMemoryBytes"` // not a key in Java
}

// DefaultSettings returns the settings for a budget of DefaultLimit.
func DefaultSettings() Settings { return Settings{MaxRequestMemory: DefaultLimit} }

// Check returns an error if the limit is below MinLimit.
func (s Settings) Check() error {
	if s.MaxRequestMemory < MinLimit {
		return fmt.Errorf("maxRequestMemoryBytes is %d, want at least %d; the default is %d", s.MaxRequestMemory, MinLimit,
			DefaultLimit)
	}
	return nil
}

// New returns a Budget with these settings.
func (s Settings) New() *Budget { return New(s.MaxRequestMemory) }

// Budget is the memory of one node for all its connections. It is safe for concurrent use.
type Budget struct {
	limit       int64
	used        atomic.Int64 // by all accounts
	closedBytes atomic.Int64 // the part of used that closed accounts have not released yet
	peak        atomic.Int64 // of used, since the last sampleBudgets
	opened      atomic.Int64 // accounts so far; it serves as the clock of Account.active
	waiting     atomic.Bool  // waiters is not empty

	mu       sync.Mutex
	accounts map[*Account]struct{} // open ones
	fixed    int64                 // sum of their fixed costs
	waiters  []*waiter             // by ascending room
	watching bool                  // checkStall is scheduled
	granted  bool                  // a waiter was served since the last checkStall
	rounds   int                   // calls of checkStall since waiters was last empty
}

// waiter is a reservation of n bytes that needs room free bytes.
type waiter struct {
	account *Account
	n, room int64
	granted chan struct{}
}

// New returns a Budget of limit bytes.
func New(limit int64) *Budget {
	b := &Budget{limit: limit, accounts: map[*Account]struct{}{}}
	register(b)
	return b
}

// Limit returns the size of the budget in bytes.
func (b *Budget) Limit() int64 { return b.limit }

// Used returns how many bytes all accounts hold, including closed ones.
func (b *Budget) Used() int64 { return b.used.Load() }

// Account is the share of one connection. It is safe for concurrent use. A nil Account grants everything. Memory
// stays in the budget until it is released, even after Close, so that a client gains nothing by reconnecting.
type Account struct {
	budget  *Budget
	evict   func()
	closed  chan struct{}
	state   atomic.Int64 // bytes held, without fixed, plus closedFlag
	minHeld atomic.Int64 // the fewest bytes held since the last checkStall
	active  atomic.Int64 // Budget.opened at the last reservation
	evicted atomic.Bool
	fixed   int64 // guarded by Budget.mu
}

const closedFlag = 1 << 62

// Open returns the account of a new connection that costs fixed bytes while it is open. evict must close the
// connection; it is called at most once, on a goroutine of its own. A nil Budget returns a nil Account.
func (b *Budget) Open(fixed int64, evict func()) *Account {
	if b == nil {
		return nil
	}

	a := &Account{budget: b, evict: evict, closed: make(chan struct{})}
	a.active.Store(b.opened.Add(1))

	b.mu.Lock()
	defer b.mu.Unlock()

	b.accounts[a] = struct{}{}
	b.addFixed(a, fixed)
	return a
}

// AddFixed adds n bytes that the connection needs until it is closed.
func (a *Account) AddFixed(n int64) {
	if a == nil {
		return
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.budget.addFixed(a, n)
}

// TryAddFixed is AddFixed for memory that the connection can do without, such as a larger
// buffer. It reports false once connections take a quarter of the budget.
func (a *Account) TryAddFixed(n int64) bool {
	if a == nil {
		return true
	}

	b := a.budget

	b.mu.Lock()
	defer b.mu.Unlock()

	if b.fixed+n > b.limit/4 || b.used.Load()+n > b.limit/2 {
		return false
	}

	b.addFixed(a, n)
	return true
}

func (b *Budget) addFixed(a *Account, n int64) {
	if _, open := b.accounts[a]; !open {
		return
	}

	a.fixed += n
	b.fixed += n
	b.notePeak(b.used.Add(n))

	for b.fixed > b.limit/4*3 {
		idlest := a
		for other := range b.accounts {
			if idlest == a || (other != a && other.active.Load() < idlest.active.Load()) {
				idlest = other
			}
		}
		b.evict(idlest)
	}

	b.evictExcess()
}

// Close releases the fixed costs. It may be called more than once.
func (a *Account) Close() {
	if a == nil {
		return
	}
	b := a.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close(a)
	b.grant()
}

func (b *Budget) close(a *Account) {
	if _, open := b.accounts[a]; !open {
		return
	}
	delete(b.accounts, a)
	close(a.closed)
	b.closedBytes.Add(a.state.Add(closedFlag) - closedFlag)
	b.fixed -= a.fixed
	b.used.Add(-a.fixed)
}

func (b *Budget) evict(a *Account) {
	b.close(a)
	a.evicted.Store(true)
	go a.evict()
}

// Evicted reports whether the budget has closed the connection. Work for it should be dropped.
func (a *Account) Evicted() bool { return a != nil && a.evicted.Load() }

// Held returns how many bytes are reserved or charged, without the fixed costs.
func (a *Account) Held() int64 {
	if a == nil {
		return 0
	}
	return a.state.Load() &^ closedFlag
}

// Exceeds reports whether the account holds more than the budget's limit divided by parts.
func (a *Account) Exceeds(parts int64) bool { return a != nil && a.Held() > a.budget.limit/parts }

// add changes the account by n bytes, and returns what the budget then uses.
func (a *Account) add(n int64) int64 {
	a.addHeld(n)
	return a.budget.used.Add(n)
}

// addHeld is add without the budget's total.
func (a *Account) addHeld(n int64) {
	state := a.state.Add(n)
	if state >= closedFlag {
		a.budget.closedBytes.Add(n)
	} else if state < a.minHeld.Load() {
		a.minHeld.Store(state)
	}
}

func (b *Budget) notePeak(used int64) {
	if used > b.peak.Load() {
		b.peak.Store(used)
	}
}

// Charge adds n bytes that are already allocated or cannot wait. If the limit is then
// exceeded, the heaviest connections are evicted, which may include this one.
func (a *Account) Charge(n int64) {
	if a == nil {
		return
	}

	b := a.budget
	a.touch()
	used := a.add(n)
	b.notePeak(used)

	if used > b.limit && used-b.closedBytes.Load() > b.limit {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.evictExcess()
	}
}

// evictExcess evicts the heaviest accounts until the open ones fit into the limit.
func (b *Budget) evictExcess() {
	for b.used.Load()-b.closedBytes.Load() > b.limit {
		var heaviest *Account
		for a := range b.accounts {
			if a.Held() > heaviest.Held() {
				heaviest = a
			}
		}

		if heaviest == nil {
			return
		}

		b.evict(heaviest)
	}
}

// Release returns n bytes that were reserved or charged.
func (a *Account) Release(n int64) {
	if a == nil || n == 0 {
		return
	}

	a.add(-n)

	if b := a.budget; b.waiting.Load() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.grant()
	}
}

// roomFor returns how many bytes must be free to reserve n.
func (a *Account) roomFor(n int64) int64 { return n + min(a.Held()+n, a.budget.limit/8) }

// TryReserve reserves n bytes if that needs no waiting.
func (a *Account) TryReserve(n int64) bool {
	if a == nil {
		return true
	}
	if a.take(n, a.roomFor(n)) {
		a.touch()
		return true
	}

	// The overdraft covers memory that evicted accounts have not released yet.
	if b := a.budget; a.Held()+n > b.limit/lightShare || b.used.Load() > b.limit+b.limit/8 {
		return false
	}

	a.Charge(n)
	return true
}

// take adds n bytes if room bytes are free.
func (a *Account) take(n, room int64) bool {
	for b := a.budget; ; {
		used := b.used.Load()
		if used+room > b.limit {
			return false
		}

		if b.used.CompareAndSwap(used, used+n) {
			a.addHeld(n)
			b.notePeak(used + n)
			return true
		}
	}
}

func (a *Account) touch() {
	if now := a.budget.opened.Load(); now != a.active.Load() {
		a.active.Store(now)
	}
}

// Reserve reserves n bytes, and waits for room if necessary. It returns ErrTooLarge if n is
// more than three quarters of the limit, and ErrCanceled if cancel or the account is closed first.
func (a *Account) Reserve(n int64, cancel <-chan struct{}) error {
	if a != nil && n > a.budget.limit/4*3 {
		return fmt.Errorf("needs %d bytes: %w", n, ErrTooLarge)
	}
	if a.TryReserve(n) {
		return nil
	}

	b := a.budget
	w := &waiter{account: a, n: n, room: a.roomFor(n), granted: make(chan struct{})}
	b.enqueue(w)

	select {
	case <-w.granted:
		return nil
	case <-cancel:
	case <-a.closed:
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	if i := slices.Index(b.waiters, w); i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	} else {
		a.add(-n)
	}

	b.grant()
	return ErrCanceled
}

// AwaitRoom waits until the account could double, or grow by a quarter of the limit. It is the
// back-pressure for a connection that has to Charge what it reads, and leaves room for the
// reservations that will consume it. It returns ErrCanceled if the account is closed first.
func (a *Account) AwaitRoom() error {
	if a == nil {
		return nil
	}

	b := a.budget
	n := min(a.Held(), b.limit/4)
	if b.used.Load()+a.roomFor(n) <= b.limit {
		return nil
	}

	err := a.Reserve(n, nil)
	if err == nil {
		a.Release(n)
	}
	return err
}

func (b *Budget) enqueue(w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()

	i, _ := slices.BinarySearchFunc(b.waiters, w.room+1, func(w *waiter, room int64) int { return cmp.Compare(w.room, room) })
	b.waiters = slices.Insert(b.waiters, i, w)
	b.waiting.Store(true) // before grant reads used, so that no Release is missed
	b.grant()
	if !b.watching {
		b.rounds = 0
		b.startStallPeriod()
	}
}

// grant serves the waiters that fit, smallest first.
func (b *Budget) grant() {
	for len(b.waiters) > 0 {
		w := b.waiters[0]
		if !w.account.take(w.n, w.room) {
			break
		}
		b.waiters[0], b.waiters = nil, b.waiters[1:]
		b.granted = true
		close(w.granted)
	}

	b.waiting.Store(len(b.waiters) > 0)
}

// startStallPeriod begins a period in which each account records the minimum that it holds.
func (b *Budget) startStallPeriod() {
	for a := range b.accounts {
		a.minHeld.Store(a.Held())
	}
	b.watching = true
	b.granted = false
	time.AfterFunc(stallTimeout, b.checkStall)
}

// checkStall ends a stall period. Accounts are weighed by what they held throughout the period, so that a
// client whose large request is passing through is not mistaken for one that hoards memory.
func (b *Budget) checkStall() {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.watching = false
	if len(b.waiters) == 0 {
		return
	}

	b.rounds++
	if !b.granted || b.rounds%starvationRounds == 0 {
		held := make(map[*Account]int64, len(b.accounts))
		var sum int64
		for a := range b.accounts {
			held[a] = a.minHeld.Load()
			sum += held[a]
		}

		for _, a := range slices.SortedFunc(maps.Keys(held), func(x, y *Account) int { return cmp.Compare(held[y], held[x]) }) {
			if sum <= (b.limit-b.fixed)/2 {
				break
			}
			sum -= held[a]
			b.evict(a)
		}

		b.grant()
	}

	b.startStallPeriod()
}
