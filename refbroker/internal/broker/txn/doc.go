// Package txn ends transactional (half) messages, and asks the producers about transactions that stay open
// (Java: TransactionalMessageServiceImpl and EndTransactionProcessor).
//
// All durable state is in the log and in two consumer offsets, so a new master continues where the old master
// stopped. Service describes the records and the guarantees. Its handlers may run concurrently with each
// other and with the check.
package txn
