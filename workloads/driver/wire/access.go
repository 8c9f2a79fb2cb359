package wire

import (
	"context"
	"crypto/tls"
	"regexp"
	"strings"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// Access has what clients need for a secured target: credentials and TLS. The zero
// value is for a target without access control, over plain connections.
type Access struct {
	Credentials *protocol.Credentials // nil: requests are not signed
	TLS         *tls.Config           // nil: plain
}

// Client returns a client for single requests. The caller has to close it.
func (a Access) Client() *remoting.Client {
	return remoting.NewClient(remoting.ClientOptions{Credentials: a.Credentials, TLS: a.TLS})
}

// How brokers refuse unknown users, and users without permission. Brokers from 5.3 on
// answer with NO_PERMISSION, older ones with the text of an exception (aclEnable).
var (
	unauthenticatedRemark = regexp.MustCompile(`(?i)username cannot be null|^User:.* (is not found|not found|is disabled)|check signature failed|authentication failed` +
		`|No accessKey is configured|No acl config for|No PlainAccessResource for`)
	forbiddenRemark = regexp.MustCompile(`has no permission to access|No (default )?permission for|Need admin permission`)
)

// accessError is a refusal of which errors.Is tells whether access control is the reason.
type accessError struct{ *protocol.ResponseError }

// responseError returns nil for an answer with success, and the error for any other.
func responseError(resp *protocol.Command) error {
	if resp.Status == protocol.RespSuccess {
		return nil
	}
	return accessError{&protocol.ResponseError{Code: resp.Status, Remark: strings.Clone(resp.Remark)}}
}

func (e accessError) Unwrap() error { return e.ResponseError }

// Is makes errors.Is work with driver.ErrUnauthenticated and driver.ErrForbidden.
func (e accessError) Is(target error) bool {
	if e.Code != protocol.RespNoPermission && e.Code != protocol.RespSystemError {
		return false
	}
	return target == driver.ErrUnauthenticated && unauthenticatedRemark.MatchString(e.Remark) ||
		target == driver.ErrForbidden && forbiddenRemark.MatchString(e.Remark)
}

// Invoke sends one request on a connection of its own, so it is meant for occasional requests. It
// implements admin.Invoker. A response code other than success is an error.
func (a Access) Invoke(ctx context.Context, addr string, request *protocol.Command) (*protocol.Command, error) {
	client := a.Client()
	defer client.Close()
	return invoke(ctx, client, addr, request)
}
