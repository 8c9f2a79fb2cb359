// Package auth implements the users and access control lists of RocketMQ 5.3, called ACL 2.0 (Java: the module
// rocketmq-auth). Users stores the accounts of a broker. Gate authenticates a request, derives the permissions
// that it requires, and checks them against the user's rules, of which the most specific one decides.
// NodeGate authenticates the nodes of a cluster to each other.
//
// Each connection's reader checks its own requests. Users are therefore immutable and read without a lock, and
// an allowed request does not allocate. A change writes the whole file before it takes effect.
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

// Error is the reason why a request is rejected, meant for the client and mostly in the words of Java's broker.
// Other errors of this package are failures of the node.
type Error string

func (r Error) Error() string { return string(r) }

func reject(format string, args ...any) error { return Error(fmt.Sprintf(format, args...)) }

// Gate authenticates and authorizes requests. It is safe for concurrent use.
type Gate struct {
	settings       Settings
	cluster        string
	find           Finder
	authnWhitelist map[string]bool // requests that need no signature
	authzWhitelist map[string]bool // requests that need no permission
	rejections     rejectionLog
}

// Finder returns the user with a name, or nil if there is none.
type Finder func(ctx context.Context, name string) (*User, error)

// NewGate returns the gate of a broker or proxy in the named cluster, or nil if access control is off.
func NewGate(s *Settings, cluster string, find Finder, log *slog.Logger) *Gate {
	if !s.Authentication && !s.Authorization {
		return nil
	}

	return &Gate{
		settings:       *s,
		cluster:        cluster,
		find:           find,
		rejections:     rejectionLog{log: log, entries: map[rejectionKey]rejectionEntry{}},
		authnWhitelist: parseWhitelist(s.AuthenticationWhitelist),
		authzWhitelist: parseWhitelist(s.AuthorizationWhitelist),
	}
}

// Signature authenticates a gRPC client: Sum is the HMAC of Text with the user's secret key.
type Signature struct {
	User, Text string
	Sum        []byte
}

// CheckCall returns nil if a gRPC call is allowed, else the reason. name is the full name of its request type.
func (g *Gate) CheckCall(ctx context.Context, name string, p *Signature, from netip.Addr, required []Permission) error {
	signed := func(s *protocol.Secret) bool { return isDateTime(p.Text) && s.Signed(p.Text, p.Sum) }
	user, err := g.authenticate(ctx, p.User, g.authnWhitelist[name], signed)
	if err == nil && g.settings.Authorization && !g.authzWhitelist[name] {
		err = user.authorize(p.User, required, from)
	}
	return g.logRejection(p.User, from, err)
}

// isDateTime reports whether a text has only the characters of a timestamp. Both protocols sign with the
// same key, so with any text allowed, the signature of a remoting request would be a valid Signature.
func isDateTime(text string) bool { return strings.Trim(text, "0123456789TZ:.+-") == "" }

// Check returns nil if a remoting request is allowed, else the reason.
func (g *Gate) Check(ctx context.Context, cmd *protocol.Command, from netip.Addr) error {
	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.authenticate(ctx, name, isWhitelisted(g.authnWhitelist, cmd.Code), cmd.SignedWith)
	if err == nil && g.settings.Authentication && !isWhitelisted(g.authnWhitelist, cmd.Code) {
		err = g.checkBinding(user, cmd)
	}

	if err == nil && !user.isActiveSuper() && g.needsAuthorization(cmd) {
		var room [4]Permission
		if required, bad := appendPermissions(room[:0], cmd, g.cluster); bad != nil {
			err = reject("parse authorization context error.")
		} else {
			err = user.authorize(name, required, from)
		}
	}

	return g.logRejection(name, from, err)
}

// maxClockSkew is how far the time in a bound signature may be from this node's.
const maxClockSkew = 15 * time.Minute

// checkBinding returns an error if a request with a valid signature may be a replay.
func (g *Gate) checkBinding(user *User, cmd *protocol.Command) error {
	at, bound := cmd.BoundAt()
	switch {
	case bound && time.Since(at).Abs() > maxClockSkew:
		return reject("the signature has expired, or the clocks of sender and receiver differ by more than %s.", maxClockSkew)
	case !bound && g.settings.RequireBinding && user.IsSuper():
		return reject("authenticationRequireBinding is true: super users have to use refbroker's mqadmin, brokers and proxies.")
	}
	return nil
}

// AuthenticatedSuper returns the superuser who signed a request, or nil. Unlike Check, it makes no exception
// for the whitelists.
func (g *Gate) AuthenticatedSuper(ctx context.Context, cmd *protocol.Command) *User {
	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.user(ctx, name)
	if err != nil || !user.isActiveSuper() || !cmd.SignedWith(user.secret) || g.checkBinding(user, cmd) != nil {
		return nil
	}
	return user
}

// CheckMessage authorizes a request that names a message by its physical offset, after Check has allowed it. It
// returns nil if the user has the permission for that message, else the reason.
func (g *Gate) CheckMessage(ctx context.Context, cmd *protocol.Command, from netip.Addr, permission Permission) error {
	if !g.needsAuthorization(cmd) {
		return nil
	}

	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	user, err := g.user(ctx, name)
	if err == nil {
		err = user.authorize(name, []Permission{permission}, from)
	}

	return g.logRejection(name, from, err)
}

// CanEndTransaction reports whether a user at an address may end transactions of a topic. It logs nothing.
func (g *Gate) CanEndTransaction(ctx context.Context, name string, from netip.Addr, topic string) bool {
	if !g.needsAuthorization(&protocol.Command{Code: protocol.CodeEndTransaction}) {
		return true
	}
	user, err := g.user(ctx, name)
	return err == nil && user.authorize(name, []Permission{Publish(topic)}, from) == nil
}

func (g *Gate) needsAuthorization(cmd *protocol.Command) bool {
	return g.settings.Authorization && !isWhitelisted(g.authzWhitelist, cmd.Code)
}

// authenticate returns the named user, or nil if there is none. Unless the request is whitelisted, signed must
// confirm that it is signed with the user's secret.
func (g *Gate) authenticate(
	ctx context.Context, name string, whitelisted bool, signed func(*protocol.Secret) bool,
) (*User, error) {
	user, err := g.user(ctx, name)
	if err != nil || whitelisted || !g.settings.Authentication {
		return user, err
	}
	if err := user.checkActive(name); err != nil {
		return nil, err
	}
	if !signed(user.secret) {
		return nil, errSignature
	}

	return user, nil
}

// logRejection logs err, if it is not nil, and returns it.
func (g *Gate) logRejection(name string, from netip.Addr, err error) error {
	if err != nil {
		g.rejections.add(time.Now(), name, from, err.Error())
	}
	return err
}

func isWhitelisted(list map[string]bool, code protocol.RequestCode) bool {
	return len(list) > 0 && list[strconv.Itoa(int(code))]
}

func (g *Gate) user(ctx context.Context, name string) (*User, error) {
	if name == "" {
		return nil, nil
	}
	user, err := g.find(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("look up user %s: %w", name, err)
	}
	return user, nil
}

const errSignature = Error("check signature failed.")

// checkActive returns an error if the user is unknown (u is nil) or disabled.
func (u *User) checkActive(name string) error {
	switch {
	case name == "":
		return reject("username cannot be null.")
	case u == nil:
		return reject("User:%s is not found.", name)
	case u.disabled():
		return reject("User:%s is disabled.", name)
	}

	return nil
}

// authorize returns an error if u lacks one of the required permissions. u is nil for an unknown user.
func (u *User) authorize(name string, required []Permission, from netip.Addr) error {
	if len(required) == 0 || u.isActiveSuper() {
		return nil
	}
	if name == "" {
		return reject("Authorization failed. Please verify your access rights and try again.")
	}
	if err := u.checkActive(name); err != nil {
		return err
	}

	for i := range required {
		if required[i].isSuperOnly() {
			return forbidden(name, required[i], from, "only super users send there.")
		}

		if rule := u.ruleFor(&required[i], from); rule == nil {
			return forbidden(name, required[i], from, "no matched policies.")
		} else if rule.deny {
			return forbidden(name, required[i], from, "the decision is deny.")
		} else if rule.pattern != literal && required[i].needsLiteral() {
			return forbidden(name, required[i], from, "internal resources need an entry with their whole name.")
		}
	}

	return nil
}

func forbidden(name string, permission Permission, from netip.Addr, why string) error {
	return reject("User:%s has no permission to access %s from %s, %s", name, permission.resource(), from, why)
}

const (
	rejectionLogInterval = time.Minute
	maxRejections        = 500 // entries; beyond that, new kinds of rejections are not logged for a while
	maxLoggedBytes       = 300 // bytes of a name or a reason in the log, because a client may have chosen them
)

// rejectionLog logs rejected requests: at most one line a minute for each user, address and reason.
type rejectionLog struct {
	log     *slog.Logger
	mu      sync.Mutex
	entries map[rejectionKey]rejectionEntry
}

type rejectionKey struct {
	user   string
	from   netip.Addr
	reason string
}

// rejectionEntry has the time of the last log line, and the number of rejections that were suppressed since.
type rejectionEntry struct {
	at         time.Time
	suppressed int
}

func (l *rejectionLog) add(now time.Time, user string, from netip.Addr, why string) {
	key := rejectionKey{truncate(user), from, truncate(why)}

	l.mu.Lock()
	defer l.mu.Unlock()

	last, known := l.entries[key]
	if known && now.Sub(last.at) < rejectionLogInterval {
		last.suppressed++
		l.entries[key] = last
		return
	}

	if !known && len(l.entries) >= maxRejections {
		maps.DeleteFunc(l.entries, func(_ rejectionKey, t rejectionEntry) bool { return now.Sub(t.at) >= rejectionLogInterval })
		if len(l.entries) >= maxRejections {
			return
		}
	}

	l.entries[key] = rejectionEntry{at: now}
	l.log.Warn("request rejected", "user", key.user, "from", from, "reason", key.reason, "suppressed", last.suppressed)
}

// truncate returns a short copy, which does not keep a whole frame in memory.
func truncate(s string) string { return strings.Clone(s[:min(len(s), maxLoggedBytes)]) }
