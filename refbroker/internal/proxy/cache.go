package proxy

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// cache keeps the answers of name servers and brokers about names. A value older than
// refresh is still returned, while the cache asks for a new one. A value that nobody has
// used for the time expire is not returned any more. Errors are not kept.
type cache[V any] struct {
	what            string // describes the values, for errors
	fetch           func(ctx context.Context, name string) (V, error)
	gone            func(error) bool // whether an error means that the name does not exist
	spawn           func(func())
	refresh, expire time.Duration
	most            int           // names
	exact           bool          // return a value older than refresh only if nobody answers
	missing         time.Duration // how long a name is remembered as one that does not exist

	mu      sync.Mutex
	entries map[string]*cached[V]
	strange map[string]*cached[V] // names without a value; apart, so that many of them do not replace entries with a value
}

// mostMissing is how many names a cache remembers as not existing.
const mostMissing = 1000

// newCache makes a cache whose times are in seconds.
func newCache[V any](p *Proxy, what string, fetch func(context.Context, string) (V, error), refresh, expire int64, most int) cache[V] {
	return cache[V]{what: what, fetch: fetch, gone: isGone, spawn: p.spawn, refresh: seconds(refresh), expire: seconds(expire), most: most}
}

// cached is the entry of a name. cache.mu guards its fields.
type cached[V any] struct {
	value   V
	err     error         // why there is no value
	fetched time.Time     // when the value was asked for
	used    time.Time     // when somebody wanted it
	answer  chan struct{} // closed when there is an answer; nil if no request is running
}

// get returns the value of a name.
func (c *cache[V]) get(ctx context.Context, name string) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	e := c.entry(name, now)
	if e.answer != nil && (e.fetched.IsZero() || c.exact && now.Sub(e.fetched) > c.refresh) {
		if err := c.wait(ctx, e.answer); err != nil {
			var none V
			return none, err
		}
	}
	return e.value, e.err
}

// wait waits for an answer. The caller holds c.mu, which wait unlocks meanwhile.
func (c *cache[V]) wait(ctx context.Context, answer chan struct{}) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-answer:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// entry finds or makes the entry of a name, and asks for its value if necessary. The
// caller holds c.mu.
func (c *cache[V]) entry(name string, now time.Time) *cached[V] {
	e := c.entries[name]
	if e != nil && e.answer == nil && now.Sub(e.used) > c.expire {
		delete(c.entries, name)
		e = nil
	}
	if e == nil {
		e = c.strange[name]
	}
	if e == nil {
		e, name = &cached[V]{}, strings.Clone(name) // so that the name does not keep its frame in memory
		if c.strange == nil {
			c.entries, c.strange = map[string]*cached[V]{}, map[string]*cached[V]{}
		}
		c.strange[name] = e
	}
	e.used = now
	old := c.refresh
	if c.exact {
		old /= 2 // so that frequent callers never have to wait
	}
	if e.err == nil && now.Sub(e.fetched) > old {
		c.ask(name, e)
	}
	return e
}

// ask starts to ask for the value of an entry. The caller holds c.mu.
func (c *cache[V]) ask(name string, e *cached[V]) {
	if e.answer == nil {
		e.answer = make(chan struct{})
		c.spawn(func() { c.fill(name, e) })
	}
}

// makeRoom keeps the number of entries below the limit. The caller holds c.mu.
func (c *cache[V]) makeRoom(now time.Time) {
	if len(c.entries) < max(c.most, 1) {
		return
	}
	for name, e := range c.entries {
		if now.Sub(e.used) > c.expire {
			delete(c.entries, name)
		}
	}
	for name := range c.entries { // any, and several, because it takes long to look through all
		if len(c.entries) < max(c.most-c.most/16, 1) {
			return
		}
		delete(c.entries, name)
	}
}

// fill asks for the value of a name.
func (c *cache[V]) fill(name string, e *cached[V]) {
	var value V
	asked := time.Now()
	err := errors.New("the answer could not be dealt with")
	defer func() { c.filled(name, e, asked, value, err) }() // even if fetch panics, because others are waiting
	if value, err = c.fetch(context.Background(), name); err != nil {
		err = fmt.Errorf("%s %s: %w", c.what, name, err)
	}
}

func (c *cache[V]) filled(name string, e *cached[V], asked time.Time, value V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch first := e.fetched.IsZero(); {
	case err == nil:
		if first {
			delete(c.strange, name)
			c.makeRoom(time.Now())
			c.entries[name] = e
		}
		e.value, e.fetched = value, asked
	case first:
		e.err = err
		c.forget(name, err)
	case c.gone(err):
		e.err = err
		if c.entries[name] == e {
			delete(c.entries, name)
		}
	default: // an old value is better than none
		e.fetched = asked
	}
	close(e.answer)
	e.answer = nil
}

// forget removes a name without a value. If the name does not exist, it does that only
// after a while. The caller holds c.mu.
func (c *cache[V]) forget(name string, err error) {
	if c.missing <= 0 || !c.gone(err) || len(c.strange) > mostMissing {
		delete(c.strange, name)
		return
	}
	time.AfterFunc(c.missing, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.strange, name)
	})
}

// reload asks for the value of a name again and waits for the response. Like get, it returns the
// old value if there is no response.
func (c *cache[V]) reload(ctx context.Context, name string) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entry(name, time.Now())
	if e.err == nil {
		c.ask(name, e)
		if err := c.wait(ctx, e.answer); err != nil {
			var none V
			return none, err
		}
	}
	return e.value, e.err
}

// doubt asks for the value of a name again at once. Until there is an answer, the old value stays.
func (c *cache[V]) doubt(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[name]; e != nil {
		c.ask(name, e)
	}
}
