// Package admin serves mqadmin's requests and the Prometheus scrape (Java: AdminBrokerProcessor and
// QueryMessageProcessor).
//
// It reads and changes the other parts through their methods, and owns no table. Handlers run concurrently on
// worker pools, and may block while they wait for name servers or clients. Remarks and formats copy Java's,
// because tools parse them.
package admin
