package driver

import (
	"context"
	"crypto/tls"
	"log/slog"
)

// Protocol is what a client speaks to RocketMQ. The endpoint of a run decides which one the run uses.
type Protocol string

// The protocols of RocketMQ's clients.
const (
	Remoting Protocol = "remoting" // of name servers, brokers and proxies
	GRPC     Protocol = "gRPC"     // only of proxies
)

// Spec describes a driver. The package of each driver declares one, and a caller of package runner passes
// its own in Options.OwnDrivers.
type Spec struct {
	Name    string   // by which users select the driver, and runs record it
	Systems []string // the systems that the driver reaches, as profiles name them
	// Protocols has what the driver can speak to RocketMQ. It is empty for other systems.
	Protocols []Protocol
	// ClientKeys has the keys of Options.Client that the driver knows, so that errors can suggest them. It is optional.
	ClientKeys []string

	// Describe returns what the driver supports over Options.Protocol, or an error about Options.Client. It does no I/O,
	// and gets no addresses.
	Describe func(Options) (Capabilities, error)
	// Inspect replaces Install in a dry run. It returns the client's name and version, and the files
	// or packages whose code a run would execute. It may read these, but must not execute, load or
	// compile against them. It is optional.
	Inspect func(ctx context.Context, o Options) (client string, code []string, err error)
	// Install fetches and builds what the client needs on this machine, and checks Options.Client against it. It tells notice
	// of a download, and returns the client's name and version. It gets no addresses. It is optional.
	Install func(ctx context.Context, o Options, notice func(Text)) (client string, err error)
	// New returns a driver, which the caller must close.
	New func(Options) (Driver, error)
	// NewAdmin returns an admin client that is also a Provisioner and a Pinger. It is nil in the drivers for RocketMQ,
	// which share the admin client of the driver wire.
	NewAdmin func(Options) (Admin, error)
	// Port is the default port of the servers. An error names it if the client from NewAdmin gets no valid response.
	Port int
}

// Capabilities returns the result of Describe, in which the features that a driver has to declare are unsupported unless
// it does; see Capabilities.HandlesBatches.
func (s Spec) Capabilities(o Options) (Capabilities, error) {
	capabilities, err := s.Describe(o)
	capabilities.Unsupported = capabilities.explainUnsupported // the method value keeps a copy with the original function
	return capabilities, err
}

// Options say how a driver and its Admin reach their target.
type Options struct {
	System   string   // one of Spec.Systems
	Protocol Protocol // the one of Spec.Protocols that the run speaks; empty for other systems than RocketMQ
	// Addresses has host:port of the proxies or, without them, of the name servers. For a system that has neither, it
	// has the brokers in the order of the profile. A driver resolves a host name at each connection, because its IP
	// address may change during a run.
	Addresses []string
	// FetchAddresses returns the name servers that an address server lists now, at least one. It is nil unless Addresses
	// came from an address server, and is safe for concurrent use.
	FetchAddresses func(context.Context) ([]string, error)

	User, Password     string      // RocketMQ's access key and secret key; empty: no login
	TLS                *tls.Config // nil: plain connections
	TLSFiles           TLSFiles    // from which TLS was made
	Cluster, Namespace string      // optional, and only for RocketMQ
	// Client has the profile's client options, with those that its durability needs. The driver defines the keys.
	Client map[string]string
	// Cold says that a Subprocess is not to be warmed up.
	Cold bool
	// CompileSQL is for drivers that apply SQL filters themselves.
	CompileSQL func(expression string) (Selector, error)
	Log        *slog.Logger
}

// TLSFiles has the paths of PEM files, for a client that cannot use a tls.Config. Each may be "".
type TLSFiles struct {
	CA        string // the certificates against which servers are verified
	Cert, Key string // what the client presents
	// KeyPEM, if set, is the content of Key, whose file may then be on another machine. It must not
	// be written to disk, where a killed process would leave it.
	KeyPEM string
}
