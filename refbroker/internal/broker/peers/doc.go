// Package peers sends the broker's requests to other nodes (Java: BrokerOuterAPI and TopicRouteInfoManager).
// Registrar keeps the broker registered with the name servers, Routes caches what they know about other
// brokers, and Client is the connection pool under both.
//
// All types are safe for concurrent use, and none holds the lock of a cache while it waits for the network.
package peers
