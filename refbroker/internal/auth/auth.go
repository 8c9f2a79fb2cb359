// Package auth is access control: the users and access control lists of RocketMQ 5.3,
// called ACL 2.0 there.
//
//	settings.go  the settings, with Java's keys
//	users.go     users and their file
//	changes.go   what administrators change
//	migrate.go   users and lists of ACL 1.0
//	rules.go     what a list means
//	needs.go     what a request needs
//	auth.go      the decision
//	refusals.go  what the log says of it
//
// The reader of a connection checks each request itself. So users are read without a
// lock, and a request that is allowed costs no allocation.
package auth

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// Refusal is the reason why a request is refused, in the words of Java's broker.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// Gate allows or refuses requests.
type Gate struct {
	settings Settings
	cluster  string
	find     Finder
	unproven map[string]bool // requests that need no signature
	unasked  map[string]bool // requests that need no permission
	refusals refusals
}

// Finder returns the user with a name, or nil if there is none.
type Finder func(ctx context.Context, name string) (*User, error)

// NewGate makes the gate of a broker or proxy. cluster is the name of its cluster. The gate
// is nil if access control is off.
func NewGate(s *Settings, cluster string, find Finder, log *slog.Logger) *Gate {
	if !s.Authentication && !s.Authorization {
		return nil
	}
	return &Gate{
		settings: *s, cluster: cluster, find: find, refusals: refusals{log: log, of: map[refused]told{}},
		unproven: listed(s.AuthenticationWhitelist), unasked: listed(s.AuthorizationWhitelist),
	}
}

// Proof is the signature of a client of the gRPC protocol: a text, and its HMAC with the
// client's secret key.
type Proof struct {
	User, Text string
	Sum        []byte
}

// CheckCall returns why a call of the gRPC protocol is refused, or nil if it is allowed.
// name is the name of the request.
func (g *Gate) CheckCall(ctx context.Context, name string, p *Proof, from netip.Addr, needs []Need) error {
	user, err := g.prove(ctx, p.User, g.unproven[name], func(s *protocol.Secret) bool { return isDateTime(p.Text) && s.Signed(p.Text, p.Sum) })
	if err == nil && g.settings.Authorization && !g.unasked[name] {
		err = user.mayAll(p.User, needs, from)
	}
	return g.said(p.User, from, err)
}

// isDateTime reports whether a text has only the characters of a timestamp. Both protocols sign with the
// same key, so with any text allowed, the signature of a remoting request would be a valid Proof.
func isDateTime(text string) bool { return strings.Trim(text, "0123456789TZ:.+-") == "" }

// Check returns why a request of the remoting protocol is refused, or nil if it is allowed.
func (g *Gate) Check(ctx context.Context, cmd *protocol.Command, from netip.Addr) error {
	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.prove(ctx, name, has(g.unproven, cmd.Code), cmd.SignedWith)
	if err == nil && g.settings.Authentication && !has(g.unproven, cmd.Code) {
		err = g.checkBinding(user, cmd)
	}
	if err == nil && !user.super() && g.asks(cmd) {
		var room [4]Need
		if needs, bad := appendNeeds(room[:0], cmd, g.cluster); bad != nil {
			err = refuse("parse authorization context error.")
		} else {
			err = user.mayAll(name, needs, from)
		}
	}
	return g.said(name, from, err)
}

// maxClockSkew is how far the time in a bound signature may be from this node's.
const maxClockSkew = 15 * time.Minute

// checkBinding returns why a request with a valid signature is refused as a possible replay, or nil.
func (g *Gate) checkBinding(user *User, cmd *protocol.Command) error {
	at, bound := cmd.BoundAt()
	switch {
	case bound && time.Since(at).Abs() > maxClockSkew:
		return refuse("the signature has expired, or the clocks of sender and receiver differ by more than %s.", maxClockSkew)
	case !bound && g.settings.RequireBinding && user.IsSuper():
		return refuse("authenticationRequireBinding is true: super users have to use refbroker's mqadmin, brokers and proxies.")
	}
	return nil
}

// ProvenSuper returns the superuser who has signed a request, or nil if none has. Unlike Check,
// it makes no exception for the whitelists.
func (g *Gate) ProvenSuper(ctx context.Context, cmd *protocol.Command) *User {
	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.user(ctx, name)
	if err != nil || !user.super() || !cmd.SignedWith(user.secret) || g.checkBinding(user, cmd) != nil {
		return nil
	}
	return user
}

// CheckFound is for requests that name a message by its offset in the log, after Check has
// allowed them. need is the permission for that message. CheckFound returns nil if the user
// has it, else the reason.
func (g *Gate) CheckFound(ctx context.Context, cmd *protocol.Command, from netip.Addr, need Need) error {
	if !g.asks(cmd) {
		return nil
	}
	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.user(ctx, name)
	if err == nil {
		err = user.mayAll(name, []Need{need}, from)
	}
	return g.said(name, from, err)
}

// MayEnd reports whether a user at an address may end transactions of a topic. It logs no refusal.
func (g *Gate) MayEnd(ctx context.Context, name string, from netip.Addr, topic string) bool {
	if !g.asks(&protocol.Command{Code: protocol.CodeEndTransaction}) {
		return true
	}
	user, err := g.user(ctx, name)
	return err == nil && user.mayAll(name, []Need{Publish(topic)}, from) == nil
}

// asks reports whether a request needs permissions.
func (g *Gate) asks(cmd *protocol.Command) bool {
	return g.settings.Authorization && !has(g.unasked, cmd.Code)
}

// prove returns the user with a name, or nil if there is none. With free, the request needs
// no signature. Otherwise signed reports whether it is signed with the user's secret.
func (g *Gate) prove(ctx context.Context, name string, free bool, signed func(*protocol.Secret) bool) (*User, error) {
	user, err := g.user(ctx, name)
	if err != nil || free || !g.settings.Authentication {
		return user, err
	}
	if err := user.known(name); err != nil {
		return nil, err
	}
	if !signed(user.secret) {
		return nil, errSignature
	}
	return user, nil
}

// said logs a refusal and returns it.
func (g *Gate) said(name string, from netip.Addr, err error) error {
	if err != nil {
		g.refusals.add(time.Now(), name, from, err.Error())
	}
	return err
}

func has(list map[string]bool, code protocol.RequestCode) bool {
	return len(list) > 0 && list[strconv.Itoa(int(code))]
}

func (g *Gate) user(ctx context.Context, name string) (*User, error) {
	if name == "" {
		return nil, nil
	}
	user, err := g.find(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("it is not known who %s is: %w", name, err)
	}
	return user, nil
}

const errSignature = Refusal("check signature failed.")

// known returns an error if a user cannot sign requests. u is nil if there is no user
// with the name.
func (u *User) known(name string) error {
	switch {
	case name == "":
		return refuse("username cannot be null.")
	case u == nil:
		return refuse("User:%s is not found.", name)
	case u.disabled():
		return refuse("User:%s is disabled.", name)
	}
	return nil
}

// mayAll returns an error if u lacks a permission for one of the needs. u is nil if there
// is no user with the name.
func (u *User) mayAll(name string, needs []Need, from netip.Addr) error {
	if len(needs) == 0 || u.super() {
		return nil
	}
	if name == "" {
		return refuse("Authorization failed. Please verify your access rights and try again.")
	}
	if err := u.known(name); err != nil {
		return err
	}
	for i := range needs {
		if needs[i].reserved() {
			return forbidden(name, needs[i], from, "only super users send there.")
		}
		if rule := u.ruleFor(&needs[i], from); rule == nil {
			return forbidden(name, needs[i], from, "no matched policies.")
		} else if rule.deny {
			return forbidden(name, needs[i], from, "the decision is deny.")
		} else if rule.pattern != literal && needs[i].needsLiteral() {
			return forbidden(name, needs[i], from, "internal resources need an entry with their whole name.")
		}
	}
	return nil
}

func forbidden(name string, need Need, from netip.Addr, why string) error {
	return refuse("User:%s has no permission to access %s from %s, %s", name, need.resource(), from, why)
}

const (
	refusalPause = time.Minute
	maxRefusals  = 500 // how many are remembered; further ones are not logged for a while
	maxShown     = 300 // bytes of a name or a reason in the log, because a client may have chosen them
)

// refusals logs refused requests: at most one line a minute for each user, address and reason.
type refusals struct {
	log *slog.Logger
	mu  sync.Mutex
	of  map[refused]told
}

type refused struct {
	user string
	from netip.Addr
	why  string
}

// told is the time of the last line, and how many refusals were not logged since.
type told struct {
	at      time.Time
	silence int
}

func (l *refusals) add(now time.Time, user string, from netip.Addr, why string) {
	key := refused{shorten(user), from, shorten(why)}
	l.mu.Lock()
	defer l.mu.Unlock()
	last, known := l.of[key]
	if known && now.Sub(last.at) < refusalPause {
		last.silence++
		l.of[key] = last
		return
	}
	if !known && len(l.of) >= maxRefusals {
		maps.DeleteFunc(l.of, func(_ refused, t told) bool { return now.Sub(t.at) >= refusalPause })
		if len(l.of) >= maxRefusals {
			return
		}
	}
	l.of[key] = told{at: now}
	l.log.Warn("request refused", "user", key.user, "from", from, "reason", key.why, "alsoSinceLastTime", last.silence)
}

// shorten returns a short copy, which does not keep a whole frame in memory.
func shorten(s string) string { return strings.Clone(s[:min(len(s), maxShown)]) }
