package rocketmq

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"
)

// minFetchInterval keeps many clients from flooding an address server.
const minFetchInterval = time.Second

// NameServerList has the addresses of the name servers for all clients of a driver. The addresses stay unresolved, so that
// each connection follows a host name to its current IP address. It is safe for concurrent use.
type NameServerList struct {
	fetch func(context.Context) ([]string, error)
	log   *slog.Logger

	addresses atomic.Pointer[[]string]
	fetching  chan struct{} // a lock that can be waited for with a context; it guards fetchedAt
	fetchedAt time.Time
}

// NewNameServerList returns a list that begins with addresses. fetch is driver.Options.FetchAddresses, and may be nil.
func NewNameServerList(addresses []string, fetch func(context.Context) ([]string, error), log *slog.Logger) *NameServerList {
	list := &NameServerList{fetch: fetch, log: log, fetching: make(chan struct{}, 1)}
	list.addresses.Store(&addresses)
	return list
}

// Addresses returns HOST:PORT of each name server. The caller must not change the result.
func (l *NameServerList) Addresses() []string { return *l.addresses.Load() }

// Refresh fetches the addresses from the address server, if there is one and it has not just been asked. Like Java's
// client, it keeps the former addresses if that fails.
func (l *NameServerList) Refresh(ctx context.Context) {
	if l.fetch == nil {
		return
	}

	select {
	case l.fetching <- struct{}{}:
		defer func() { <-l.fetching }()
	case <-ctx.Done():
		return
	}
	if time.Since(l.fetchedAt) < minFetchInterval {
		return
	}

	addresses, err := l.fetch(ctx)
	l.fetchedAt = time.Now()

	switch {
	case err != nil:
		l.log.Warn("the list of name servers was not refreshed", "error", err)
	case !slices.Equal(addresses, l.Addresses()):
		l.log.Info("the address server lists other name servers", "addresses", addresses)
		l.addresses.Store(&addresses)
	}
}
