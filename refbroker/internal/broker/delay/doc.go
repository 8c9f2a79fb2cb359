// Package delay delivers messages that have a delay level (Java: ScheduleMessageService). Messages with an
// arbitrary delivery time belong to package timer.
//
// Delivery is at least once: a level advances only after the delivered message is durable, and
// delayOffset.json is written only after the log is flushed. Run uses one goroutine per level. The other
// methods may be called concurrently with Run.
package delay
