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
	isNotFound      func(error) bool // whether an error means that the name does not exist
	spawn           func(func())
	refresh, expire time.Duration
	maxEntries      int           // names
	strict          bool          // return a value older than refresh only if nobody answers
	negativeTTL     time.Duration // how long a name is remembered as one that does not exist

	mu        sync.Mutex
	entries   map[string]*cacheEntry[V]
	valueless map[string]*cacheEntry[V] // names without a value; apart, so that many of them do not replace entries with a value
}

// maxNegativeEntries is how many names a cache remembers as not existing.
const maxNegativeEntries = 1000

// newCache makes a cache whose times are in seconds.
func newCache[V any](p *Proxy, what string, fetch func(context.Context, string) (V, error), refresh, expire int64, limit int) cache[V] {
	return cache[V]{what: what, fetch: fetch, isNotFound: isNotFound, spawn: p.spawn, refresh: seconds(refresh), expire: seconds(expire), maxEntries: limit}
}

// cacheEntry is the entry of a name. cache.mu guards its fields.
type cacheEntry[V any] struct {
	value   V
	err     error         // why there is no value
	fetched time.Time     // when the value was asked for
	used    time.Time     // when somebody wanted it
	loading chan struct{} // closed when there is an answer; nil if no request is running
}

// get returns the value of a name.
func (c *cache[V]) get(ctx context.Context, name string) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	e := c.entry(name, now)
	if e.loading != nil && (e.fetched.IsZero() || c.strict && now.Sub(e.fetched) > c.refresh) {
		if err := c.wait(ctx, e.loading); err != nil {
			var none V
			return none, err
		}
	}
	return e.value, e.err
}

// wait waits for an answer. The caller holds c.mu, which wait unlocks meanwhile.
func (c *cache[V]) wait(ctx context.Context, response chan struct{}) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-response:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// entry finds or makes the entry of a name, and asks for its value if necessary. The
// caller holds c.mu.
func (c *cache[V]) entry(name string, now time.Time) *cacheEntry[V] {
	e := c.entries[name]
	if e != nil && e.loading == nil && now.Sub(e.used) > c.expire {
		delete(c.entries, name)
		e = nil
	}
	if e == nil {
		e = c.valueless[name]
	}
	if e == nil {
		e, name = &cacheEntry[V]{}, strings.Clone(name) // so that the name does not keep its frame in memory
		if c.valueless == nil {
			c.entries, c.valueless = map[string]*cacheEntry[V]{}, map[string]*cacheEntry[V]{}
		}
		c.valueless[name] = e
	}
	e.used = now
	old := c.refresh
	if c.strict {
		old /= 2 // so that frequent callers never have to wait
	}
	if e.err == nil && now.Sub(e.fetched) > old {
		c.startLoad(name, e)
	}
	return e
}

// startLoad starts to ask for the value of an entry. The caller holds c.mu.
func (c *cache[V]) startLoad(name string, e *cacheEntry[V]) {
	if e.loading == nil {
		e.loading = make(chan struct{})
		c.spawn(func() { c.load(name, e) })
	}
}

// evict keeps the number of entries below the limit. The caller holds c.mu.
func (c *cache[V]) evict(now time.Time) {
	if len(c.entries) < max(c.maxEntries, 1) {
		return
	}
	for name, e := range c.entries {
		if now.Sub(e.used) > c.expire {
			delete(c.entries, name)
		}
	}
	for name := range c.entries { // any, and several, because it takes long to look through all
		if len(c.entries) < max(c.maxEntries-c.maxEntries/16, 1) {
			return
		}
		delete(c.entries, name)
	}
}

// load asks for the value of a name.
func (c *cache[V]) load(name string, e *cacheEntry[V]) {
	var value V
	started := time.Now()
	err := errors.New("the answer could not be dealt with")
	defer func() { c.finishLoad(name, e, started, value, err) }() // even if fetch panics, because others are waiting
	if value, err = c.fetch(context.Background(), name); err != nil {
		err = fmt.Errorf("%s %s: %w", c.what, name, err)
	}
}

func (c *cache[V]) finishLoad(name string, e *cacheEntry[V], started time.Time, value V, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch first := e.fetched.IsZero(); {
	case err == nil:
		if first {
			delete(c.valueless, name)
			c.evict(time.Now())
			c.entries[name] = e
		}
		e.value, e.fetched = value, started
	case first:
		e.err = err
		c.dropValueless(name, err)
	case c.isNotFound(err):
		e.err = err
		if c.entries[name] == e {
			delete(c.entries, name)
		}
	default: // an old value is better than none
		e.fetched = started
	}
	close(e.loading)
	e.loading = nil
}

// dropValueless removes a name without a value. If the name does not exist, it does that only
// after a while. The caller holds c.mu.
func (c *cache[V]) dropValueless(name string, err error) {
	if c.negativeTTL <= 0 || !c.isNotFound(err) || len(c.valueless) > maxNegativeEntries {
		delete(c.valueless, name)
		return
	}
	time.AfterFunc(c.negativeTTL, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.valueless, name)
	})
}

// reload asks for the value of a name again and waits for the response. Like get, it returns the
// old value if there is no response.
func (c *cache[V]) reload(ctx context.Context, name string) (V, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entry(name, time.Now())
	if e.err == nil {
		c.startLoad(name, e)
		if err := c.wait(ctx, e.loading); err != nil {
			var none V
			return none, err
		}
	}
	return e.value, e.err
}

// refreshAsync asks for the value of a name again at once. Until there is an answer, the old value stays.
func (c *cache[V]) refreshAsync(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[name]; e != nil {
		c.startLoad(name, e)
	}
}
