// Package verify finds out what has become of the messages after the last send. It waits for the consumers to
// drain, reads the topics back, and reads the final lag. It gathers evidence, and gives no verdict.
package verify
