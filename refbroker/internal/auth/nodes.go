package auth

import (
	"errors"
	"log/slog"
	"net/netip"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
)

// NodeSettings say how the nodes of a cluster authenticate to each other. Every kind of node has them.
type NodeSettings struct {
	// InnerClient is JSON with the accessKey and secretKey of a superuser, for requests between nodes.
	InnerClient string `conf:"innerClientAuthenticationCredentials"`
	// AllowUnauthenticatedNodes turns off the authentication that Java's nodes lack: that of replication, and of
	// changes at name servers, controllers and containers. Java does not have this setting.
	AllowUnauthenticatedNodes bool `conf:"allowUnauthenticatedNodes"`
}

// NodeKeys returns the keys of NodeSettings, which must not change at run time.
func NodeKeys() []string {
	return []string{"innerClientAuthenticationCredentials", "allowUnauthenticatedNodes"}
}

// Credentials returns the credentials for a node's requests to other nodes, or nil if it does not sign them.
func (s *NodeSettings) Credentials() (*protocol.Credentials, error) {
	if s.InnerClient == "" {
		return nil, nil
	}

	var inner struct {
		AccessKey     string `json:"accessKey"`
		SecretKey     string `json:"secretKey"`
		SecurityToken string `json:"securityToken"`
	}

	err := protocol.Unmarshal([]byte(s.InnerClient), &inner)
	if err != nil || protocol.IsBlank(inner.AccessKey) || protocol.IsBlank(inner.SecretKey) {
		return nil, errors.New(`innerClientAuthenticationCredentials cannot be used, want {"accessKey":"…","secretKey":"…"}`)
	}

	return &protocol.Credentials{
		AccessKey:     inner.AccessKey,
		SecretKey:     inner.SecretKey,
		SecurityToken: inner.SecurityToken,
		Bound:         true,
	}, nil
}

// NodeGate admits only peers that know this node's credentials. It checks the signatures of remoting requests, and
// runs the handshake of raw streams. A node without credentials has a nil NodeGate, which admits everybody. It is
// safe for concurrent use. Java has no counterpart.
type NodeGate struct {
	credentials *protocol.Credentials
	secret      *protocol.Secret
	allowOthers bool
	rejections  rejectionLog

	mu      sync.Mutex
	pending []pendingConn // in the handshake, oldest first
}

// NewNodeGate returns the gate of a node, or nil if the node has no credentials.
func NewNodeGate(s NodeSettings, log *slog.Logger) (*NodeGate, error) {
	credentials, err := s.Credentials()
	if credentials == nil {
		return nil, err
	}

	return &NodeGate{
		credentials: credentials,
		secret:      protocol.NewSecret(credentials.SecretKey),
		allowOthers: s.AllowUnauthenticatedNodes,
		rejections:  rejectionLog{log: log, entries: map[rejectionKey]rejectionEntry{}},
	}, nil
}

// Required reports whether the node has credentials and does not set allowUnauthenticatedNodes.
func (g *NodeGate) Required() bool { return g != nil && !g.allowOthers }

const (
	errNotNodeSignature = Error("this request must be signed with the receiver's innerClientAuthenticationCredentials: " +
		"give the sender the same ones (mqadmin: in conf/tools.yml); " +
		"for Java's nodes and tools, set allowUnauthenticatedNodes=true on the receiver")
	errExpiredSignature = Error("the signature has expired, or the clocks of sender and receiver differ by more than 15 minutes")
)

// Check returns nil if a request may change the node, and otherwise logs and returns the reason. The signature must
// be bound, because a plain one can be reused for any other request.
func (g *NodeGate) Check(cmd *protocol.Command, from netip.Addr) error {
	if !g.Required() {
		return nil
	}

	name, _ := cmd.Fields.Get(protocol.FieldAccessKey)
	switch at, bound := cmd.BoundAt(); {
	case !bound || name != g.credentials.AccessKey || !cmd.SignedWith(g.secret):
		return g.logRejection(from, errNotNodeSignature)
	case time.Since(at).Abs() > maxClockSkew:
		return g.logRejection(from, errExpiredSignature)
	}

	return nil
}

// logRejection logs and returns a reason. It leaves out the name that the peer claims, so that a peer cannot cause
// a line for each name.
func (g *NodeGate) logRejection(from netip.Addr, reason Error) error {
	g.rejections.add(time.Now(), "", from, string(reason))
	return reason
}
