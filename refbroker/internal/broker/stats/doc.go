// Package stats counts the broker's traffic: Stats for mqadmin (Java: BrokerStatsManager and
// StoreStatsService), and Metrics for Prometheus (Java: BrokerMetricsManager).
//
// Everything is safe for concurrent use. Counting in Stats does not allocate once a topic and group have been
// seen, because it happens for every send, pull and pop.
package stats
