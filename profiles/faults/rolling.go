package faults

// RollingRestart restarts the nodes of a cluster one at a time, on the same stores. The zero value changes nothing.
type RollingRestart struct {
	// Version is what the brokers run afterwards: a version of Apache RocketMQ, such as "5.5.1", or Refbroker. Other nodes
	// keep their implementation, and get a version of Apache RocketMQ only if they run Java. Empty: no change.
	Version string `json:"version,omitempty"`
	// Broker has settings for all brokers, with Java's keys. They add to those of earlier rolling restarts.
	Broker map[string]string `json:"broker,omitempty"`
	// Rollback returns to the versions and settings with which the cluster was started. It excludes the other fields.
	Rollback bool `json:"rollback,omitempty"`
}

// Refbroker is the Version of the implementation in Go.
const Refbroker = "refbroker"
