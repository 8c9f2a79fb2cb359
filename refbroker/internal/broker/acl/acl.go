package acl

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Manager holds the users and their ACLs, and checks requests against them.
type Manager struct {
	log           *slog.Logger
	users         auth.Users
	gate          *auth.Gate // nil: access control is off
	authenticates bool       // signatures are verified
}

// New returns a Manager without users; call Load to read them.
func New(cfg *config.Config, log *slog.Logger) *Manager {
	a := &Manager{log: log, authenticates: cfg.Access.Authentication}
	a.gate = auth.NewGate(&cfg.Access, cfg.BrokerClusterName, a.User, log)
	return a
}

// Memory returns the memory of the users and their ACLs.
func (a *Manager) Memory() *budget.Table { return &a.users.Memory }

// Handlers returns the request handlers by code.
func (a *Manager) Handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeAuthCreateUser: a.createUser,
		protocol.CodeAuthUpdateUser: a.updateUser,
		protocol.CodeAuthDeleteUser: remoting.LenientHandler(a.deleteUser),
		protocol.CodeAuthGetUser:    remoting.LenientHandler(a.getUser),
		protocol.CodeAuthListUser:   remoting.LenientHandler(a.listUsers),
		protocol.CodeAuthCreateACL:  remoting.LenientHandler(a.grant),
		protocol.CodeAuthUpdateACL:  remoting.LenientHandler(a.grant),
		protocol.CodeAuthDeleteACL:  remoting.LenientHandler(a.revoke),
		protocol.CodeAuthGetACL:     remoting.LenientHandler(a.getACL),
		protocol.CodeAuthListACL:    remoting.LenientHandler(a.listACLs),
	}
}

// Load reads users.json.
func (a *Manager) Load(cfg *config.Config) error {
	a.users.Log = a.log
	return a.users.Load(filepath.Join(cfg.ConfigDir(), "users.json"))
}

// CreateInitialUsers creates the users that the config names, and warns about unsafe combinations of settings.
func (a *Manager) CreateInitialUsers(cfg *config.Config) error {
	if err := a.users.CreateInitial(&cfg.Access, conf.RocketMQHome()); err != nil {
		return err
	}
	if cfg.Access.Authentication && len(a.users.List("")) == 0 {
		a.log.Warn("authenticationEnabled is true and there is no user: all clients are rejected; " +
			"define a user in initAuthenticationUser")
	}
	if cfg.Access.Authentication && (cfg.Access.InnerClient == "" || cfg.Access.AllowUnauthenticatedNodes) {
		a.log.Warn("the replication port gives all messages to anybody who connects: " +
			"set innerClientAuthenticationCredentials, and allowUnauthenticatedNodes=false")
	}
	if cfg.Access.Authorization && !cfg.Access.Authentication {
		a.log.Warn("authorizationEnabled is true without authenticationEnabled: " +
			"a client gets the permissions of any user that it names, without a password")
	}

	return nil
}

// User returns the user with a name, or nil if there is none.
func (a *Manager) User(_ context.Context, name string) (*auth.User, error) {
	return a.users.Find(name), nil
}

// Enabled reports whether requests are authenticated or authorized.
func (a *Manager) Enabled() bool { return a.gate != nil }

// Check returns an error if a request must be rejected. Call it only if Enabled is true. Notifications from name
// servers and controllers always pass, because these nodes do not sign them. The broker does not trust the content
// of such a notification, and only reacts by querying the sender.
func (a *Manager) Check(r *remoting.Request) error {
	if r.Code == protocol.CodeNotifyBrokerRoleChanged || r.Code == protocol.CodeNotifyMinBrokerIDChange {
		return nil
	}
	return a.gate.Check(context.Background(), &r.Command, r.Conn.Remote().Addr())
}

// Authorize returns an auth.Error if the sender of a request lacks a permission that depends on
// the message that the request refers to.
func (a *Manager) Authorize(r *remoting.Request, need auth.Permission) error {
	if !a.Enabled() {
		return nil
	}
	return a.gate.CheckMessage(context.Background(), &r.Command, r.Conn.Remote().Addr(), need)
}

// ResolveOffset returns a copy of the record at a physical offset that a client supplied, and the decoded message.
// Every handler that takes such an offset must use ResolveOffset. The error is store.ErrNotFound if no record starts
// at the offset, and an auth.Error if the sender lacks the permission that need returns for the message.
func (a *Manager) ResolveOffset(
	s *store.Store, r *remoting.Request, phys int64, need func(*protocol.Message) auth.Permission,
) ([]byte, *protocol.Message, error) {
	var record []byte
	m := new(protocol.Message)
	err := s.LookupUntrusted(phys, func(found []byte) (err error) {
		record = slices.Clone(found)
		_, err = protocol.DecodeMessage(record, m)
		return err
	})
	if err == nil {
		err = a.Authorize(r, need(m))
	}
	if err != nil {
		return nil, nil, err
	}

	return record, m, nil
}

// ResolveMsgID is ResolveOffset for an offset message id.
func (a *Manager) ResolveMsgID(
	s *store.Store, r *remoting.Request, id string, need func(*protocol.Message) auth.Permission,
) (record []byte, m *protocol.Message, err error) {
	_, phys, err := protocol.ParseOffsetMsgID(id)
	if err == nil {
		record, m, err = a.ResolveOffset(s, r, phys, need)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("msgId %q: %w", id, err)
	}
	return record, m, nil
}

// ReadBy returns the permission for reading a message, for ResolveOffset. group may be empty.
func ReadBy(group string) func(*protocol.Message) auth.Permission {
	return func(m *protocol.Message) auth.Permission { return auth.ReadMessage(m, group) }
}

// MayCheckTransaction reports whether a producer may receive the check for a half message of a topic. Any user
// can join a producer group, and a check carries the message.
func (a *Manager) MayCheckTransaction(user string, addr netip.Addr, topic string) bool {
	return !a.Enabled() || a.gate.CanEndTransaction(context.Background(), user, addr, topic)
}

// RejectIfDenied responds with NO_PERMISSION if err is an auth.Error, and reports whether it did.
func RejectIfDenied(r *remoting.Request, err error) bool {
	var denied auth.Error
	if !errors.As(err, &denied) {
		return false
	}
	r.Error(protocol.RespNoPermission, string(denied))
	return true
}

// isFromSuperuser reports whether a request comes from a superuser. Without authentication, a request that names no
// user counts as a superuser's.
func (a *Manager) isFromSuperuser(r *remoting.Request) bool {
	if a.authenticates {
		return a.gate.AuthenticatedSuper(context.Background(), &r.Command) != nil
	}
	name, _ := r.Fields.Get(protocol.FieldAccessKey)
	by := a.users.Find(name)
	return name == "" || (by != nil && by.IsSuper())
}

// superOnly is the error for an ordinary user who tries to change or delete a superuser.
const superOnly = auth.Error("The super user can only be update by super user")

// createUser handles AUTH_CREATE_USER.
func (a *Manager) createUser(r *remoting.Request) {
	if info, ok := a.decodeUser(r, "The super user can only be create by super user"); ok {
		a.respond(r, a.users.Create(info))
	}
}

// updateUser handles AUTH_UPDATE_USER.
func (a *Manager) updateUser(r *remoting.Request) {
	info, ok := a.decodeUser(r, string(superOnly))
	if !ok {
		return
	}
	if old := a.users.Find(info.Username); old != nil && old.IsSuper() && !a.isFromSuperuser(r) {
		a.respond(r, superOnly)
		return
	}

	a.respond(r, a.users.Update(info))
}

// decodeUser decodes the user in a request. If the request has no valid user, or if an ordinary user tries to create
// a superuser, decodeUser responds with an error and ok is false.
func (a *Manager) decodeUser(r *remoting.Request, notSuper string) (info protocol.UserInfo, ok bool) {
	var h protocol.UserRequestHeader
	_ = h.Decode(r.Fields)
	name := strings.Clone(h.Username)
	if name == "" {
		r.Error(protocol.RespInvalidParameter, "The username is blank")
		return info, false
	}
	if r.FailOn(protocol.UnmarshalRequest(r.Body, &info)) {
		return info, false
	}

	info.Username = name
	if strings.EqualFold(info.UserType, "Super") && !a.isFromSuperuser(r) {
		r.Error(protocol.RespSystemError, notSuper)
		return info, false
	}
	return info, true
}

// deleteUser handles AUTH_DELETE_USER.
func (a *Manager) deleteUser(r *remoting.Request, h *protocol.UserRequestHeader) {
	if old := a.users.Find(h.Username); old != nil && old.IsSuper() && !a.isFromSuperuser(r) {
		a.respond(r, superOnly)
		return
	}
	a.respond(r, a.users.Delete(h.Username))
}

// respond responds to a request that changes users or ACLs, given the result of the change.
func (a *Manager) respond(r *remoting.Request, err error) {

	switch {
	case err == nil:
		r.Reply(r.Response())
	case RejectIfDenied(r, err):
	default:
		a.log.Error("users could not be changed", "err", err)
		r.Error(protocol.RespSystemError, "An system error occurred, please try again later.")
	}
}

// replyUsers responds with body, which points to users. With authentication, only superusers, such as proxies, see
// the passwords, and the response is encrypted if the request is bound (see protocol.Command.BoundAt). Without
// authentication everybody sees the passwords, for two reasons: anybody could create a superuser, and a proxy that
// authenticates clients in the broker's place may be unknown to this broker.
func (a *Manager) replyUsers(r *remoting.Request, users []protocol.UserInfo, body any) {
	var reader *auth.User
	if a.authenticates {
		reader = a.gate.AuthenticatedSuper(context.Background(), &r.Command)
		if reader == nil {
			for i := range users {
				users[i].Password = ""
			}
		}
	}

	resp := r.Response()
	resp.Body = protocol.Marshal(body)
	if _, bound := r.BoundAt(); bound && reader != nil && r.FailOn(resp.Seal(reader.Password)) {
		return
	}

	r.Reply(resp)
}

// getUser handles AUTH_GET_USER. The response for a user who does not exist is empty.
func (a *Manager) getUser(r *remoting.Request, h *protocol.UserRequestHeader) {
	user := a.users.Find(h.Username)
	switch {
	case protocol.IsBlank(h.Username):
		r.Error(protocol.RespInvalidParameter, "The username is blank")
	case user == nil:
		r.Reply(r.Response())
	default:
		one := []protocol.UserInfo{user.UserInfo}
		a.replyUsers(r, one, &one[0])
	}
}

// listUsers handles AUTH_LIST_USER.
func (a *Manager) listUsers(r *remoting.Request, h *protocol.ListUsersRequestHeader) {
	var all []protocol.UserInfo
	for _, user := range a.users.List(h.Filter.Or("")) {
		all = append(all, user.UserInfo)
	}

	if len(all) == 0 {
		r.Reply(r.Response())
		return
	}

	a.replyUsers(r, all, all)
}

// grant handles AUTH_CREATE_ACL and AUTH_UPDATE_ACL, which do the same.
func (a *Manager) grant(r *remoting.Request, h *protocol.ACLRequestHeader) {
	var list protocol.ACLInfo
	if err := protocol.UnmarshalRequest(r.Body, &list); err != nil || len(list.Policies) == 0 {
		r.Error(protocol.RespSystemError, "The body of acl is null")
		return
	}
	if list.Subject == "" {
		list.Subject = strings.Clone(h.Subject)
	}

	a.respond(r, a.users.Grant(list.Subject, list.Policies))
}

// revoke handles AUTH_DELETE_ACL.
func (a *Manager) revoke(r *remoting.Request, h *protocol.DeleteACLRequestHeader) {
	a.respond(r, a.users.Revoke(h.Subject, h.PolicyType, h.Resource))
}

// getACL handles AUTH_GET_ACL.
func (a *Manager) getACL(r *remoting.Request, h *protocol.ACLRequestHeader) {
	list, err := a.users.ACL(h.Subject)
	if err != nil || list == nil {
		a.respond(r, err)
		return
	}
	r.ReplyJSON(list)
}

// listACLs handles AUTH_LIST_ACL.
func (a *Manager) listACLs(r *remoting.Request, h *protocol.ListACLsRequestHeader) {
	if all := a.users.ACLs(h.SubjectFilter.Or(""), h.ResourceFilter.Or("")); len(all) > 0 {
		r.ReplyJSON(all)
		return
	}
	r.Reply(r.Response()) // as in Java, no body instead of an empty list
}
