package driver

import "crypto/tls"

// Options say how the driver and the Admin of a peer, which is a system other than RocketMQ, reach their target.
type Options struct {
	System         string      // "kafka", "rabbitmq", "activemq" or "artemis"
	Addresses      []string    // host:port of each broker, in the order of the profile
	User, Password string      // empty: no login
	TLS            *tls.Config // nil: plain connections
	// Client has the profile's client options, with those that its durability needs. The driver defines the keys.
	Client map[string]string
	// CompileSQL is for drivers that apply SQL filters themselves.
	CompileSQL func(expression string) (Selector, error)
}
