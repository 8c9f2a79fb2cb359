// Package acl authenticates and authorizes requests, and serves the requests that manage users and ACLs
// (Java: the authentication and authorization pipelines, and part of AdminBrokerProcessor).
//
// Check runs in the connection's reader before every handler. A request that names a message by its physical
// offset can only be authorized once the message is read, so its handler must use ResolveOffset or
// ResolveMsgID. A Manager is safe for concurrent use.
package acl
