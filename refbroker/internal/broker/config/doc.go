// Package config holds the broker's settings, with their defaults and checks, and everything that depends
// only on the settings: worker pools, the advertised address, the addresses of name servers and controllers,
// and the limits of the tables.
//
// Keys and defaults are those of Java's BrokerConfig, MessageStoreConfig and NettyServerConfig. A running
// broker publishes its Config through conf.Live. A published Config is never modified, so it can be read
// without a lock.
package config
