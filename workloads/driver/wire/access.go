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

// Access holds the credentials and TLS settings for a secured target. The zero value means neither.
type Access struct {
	Credentials *protocol.Credentials // nil: requests are not signed
	TLS         *tls.Config           // nil: plain
}

// Client returns a client for single requests. The caller has to close it.
func (a Access) Client() *remoting.Client {
	return remoting.NewClient(remoting.ClientOptions{Credentials: a.Credentials, TLS: a.TLS})
}

// The remarks with which brokers reject unknown users and users without permission. From 5.3 on they come with
// NO_PERMISSION; older brokers (aclEnable) send the text of an exception.
var (
	unauthenticatedRemark = regexp.MustCompile(`(?i)username cannot be null|^User:.* (is not found|not found|is disabled)` +
		`|check signature failed|authentication failed` +
		`|No accessKey is configured|No acl config for|No PlainAccessResource for`)
	forbiddenRemark = regexp.MustCompile(`has no permission to access|No (default )?permission for|Need admin permission`)
)

// accessError is a ResponseError that errors.Is can classify as a failure of access control.
type accessError struct{ *protocol.ResponseError }

// responseError is like resp.Err, but returns an accessError that does not refer to the frame.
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
