// Package peers sends the broker's requests to other nodes (Java: BrokerOuterAPI and TopicRouteInfoManager).
// Registrar keeps the broker registered with the name servers, Routes caches what the name servers know about
// other brokers, and Client is the connection pool under both.
//
// These three types are safe for concurrent use, and none of them holds the lock of a cache while it waits
// for the network.
package peers
