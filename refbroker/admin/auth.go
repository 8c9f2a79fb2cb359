package admin

import (
	"context"

	"rmqbench/refbroker/protocol"
)

// Each broker, slaves included, has its own users and access control lists. refbroker encrypts responses with
// passwords if the request had a bound signature; the transport must then call Credentials.Unseal.

// User returns a user, or the zero value if there is none.
func (c Client) User(ctx context.Context, name string) (protocol.UserInfo, error) {
	return queryOptional[protocol.UserInfo](ctx, c, protocol.CodeAuthGetUser, &protocol.UserRequestHeader{Username: name})
}

// Users returns the users that match a filter.
func (c Client) Users(ctx context.Context, h *protocol.ListUsersRequestHeader) ([]protocol.UserInfo, error) {
	return queryOptional[[]protocol.UserInfo](ctx, c, protocol.CodeAuthListUser, h)
}

// CreateUser adds a user.
func (c Client) CreateUser(ctx context.Context, user *protocol.UserInfo) error {
	return c.exec(ctx, protocol.CodeAuthCreateUser, &protocol.UserRequestHeader{Username: user.Username}, protocol.Marshal(user))
}

// UpdateUser changes those attributes of a user that are not empty.
func (c Client) UpdateUser(ctx context.Context, user *protocol.UserInfo) error {
	return c.exec(ctx, protocol.CodeAuthUpdateUser, &protocol.UserRequestHeader{Username: user.Username}, protocol.Marshal(user))
}

// DeleteUser deletes a user and the user's access control list.
func (c Client) DeleteUser(ctx context.Context, name string) error {
	return c.exec(ctx, protocol.CodeAuthDeleteUser, &protocol.UserRequestHeader{Username: name}, nil)
}

// ACL returns the access control list of a subject ("User:NAME"), or the zero value if there is none.
func (c Client) ACL(ctx context.Context, subject string) (protocol.ACLInfo, error) {
	return queryOptional[protocol.ACLInfo](ctx, c, protocol.CodeAuthGetACL, &protocol.ACLRequestHeader{Subject: subject})
}

// ACLs returns the access control lists that match the filters.
func (c Client) ACLs(ctx context.Context, h *protocol.ListACLsRequestHeader) ([]protocol.ACLInfo, error) {
	return queryOptional[[]protocol.ACLInfo](ctx, c, protocol.CodeAuthListACL, h)
}

// CreateACL adds entries to the access control list of a subject.
func (c Client) CreateACL(ctx context.Context, acl *protocol.ACLInfo) error {
	return c.exec(ctx, protocol.CodeAuthCreateACL, &protocol.ACLRequestHeader{Subject: acl.Subject}, protocol.Marshal(acl))
}

// UpdateACL replaces the entries for the given resources, and creates the list if necessary.
func (c Client) UpdateACL(ctx context.Context, acl *protocol.ACLInfo) error {
	return c.exec(ctx, protocol.CodeAuthUpdateACL, &protocol.ACLRequestHeader{Subject: acl.Subject}, protocol.Marshal(acl))
}

// DeleteACL deletes an access control list, or its entry for one resource.
func (c Client) DeleteACL(ctx context.Context, h *protocol.DeleteACLRequestHeader) error {
	return c.exec(ctx, protocol.CodeAuthDeleteACL, h, nil)
}
