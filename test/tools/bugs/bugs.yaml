# Released bugs of Apache RocketMQ that lose, repeat, alter or stall messages. Each was confirmed by reading its fix.
# "shows" has the checks that its symptom can refute, and "broker" the settings without which it does not occur.
# Many versions have 9249, which loses delayed messages and retries, so other bugs name the groups whose losses they explain.

- issue: 8239
  title: "With synchronous flushing, consumers read messages that are not yet on disk, and after a power cut skip the new messages that reuse those offsets."
  affected: 5.2.0
  fixed: 5.3.0
  profile: java-single
  driver: wire
  broker: {flushDiskType: SYNC_FLUSH}
  shows: [tagFilter.lost, sqlFilter.lost, broadcast.lost, backlog.lost, pull.lost, errors.lost, archive.lost, offsetConflicts, disappeared]

- issue: 6283
  title: "With the transient store pool, a single broker never writes its buffer to the commit log file, so a restart loses acknowledged messages."
  affected: 5.1.0
  fixed: 5.1.1
  profile: java-single
  driver: wire
  broker: {transientStorePoolEnable: true, mappedFileSizeCommitLog: 33554432}
  shows: [lost, disappeared]

- issue: 3476
  title: "The broker glues its own properties to the last property of each message of a batch, which corrupts the tag."
  affected: 4.9.1
  fixed: 4.9.3
  profile: java-single
  driver: client-java
  inClient: true
  shows: [corrupt]

- issue: 3473
  title: "A graceful restart delivers delay-level messages again, because shutdown does not save the final delay offsets."
  affected: 4.9.1
  fixed: 4.9.4
  profile: java-single
  driver: wire
  shows: [expiry.duplicated]

- issue: 6163
  title: "An orderly consumer's poison message is retried without end and never becomes a dead letter."
  affected: 5.1.0
  fixed: 5.1.1
  profile: java-single
  driver: client-java
  inClient: true
  shows: [overRetried]

- issue: 9249
  title: "A delay-level message is skipped for good if the broker cannot store it when it falls due."
  affected: 5.3.2
  fixed: 5.3.3
  profile: java-single
  driver: wire
  shows: [expiry.lost]

- issue: 9416
  title: "All messages of a batch are delivered with the same message ID."
  affected: 5.3.3
  fixed: 5.4.0
  profile: java-single
  driver: client-java
  shows: [corrupt]

- issue: 3966
  title: "The saved delay offset lags behind the deliveries, so a graceful restart repeats delay-level messages."
  affected: 4.9.3
  fixed: 4.9.4
  profile: java-single
  driver: wire
  shows: [expiry.duplicated]

- issue: 8835
  title: "With the POP buffer, acknowledged messages are delivered again if another message of the same pop was not acknowledged in time."
  affected: 5.3.1
  fixed: 5.3.2
  profile: java-single
  driver: wire
  broker: {enablePopBufferMerge: true}
  shows: [pop.duplicated]

- issue: 4215
  title: "A consumer whose offset is past the end of a queue is sent back to offset 0 and gets the whole queue again."
  affected: 4.9.3
  fixed: 4.9.4
  profile: java-single
  driver: wire
  broker: {flushIntervalCommitLog: 10000}
  shows: [push.duplicated, sqlFilter.duplicated, backlog.duplicated, pull.duplicated, orderly.duplicated]

- issue: 6881
  title: "A start that takes over 10 s overwrites the delay offsets with an empty table, so all old delayed messages are delivered again."
  affected: 5.1.1
  fixed: 5.1.3
  profile: java-single
  driver: wire
  shows: [expiry.duplicated]

- issue: 7914
  title: "A popped message that is not acknowledged is never redelivered if it was stored after the pop request began."
  affected: 5.2.0
  fixed: 5.3.0
  profile: java-single
  driver: wire
  shows: [pop.lost]

- issue: 5883
  title: "On DLedger, timer messages are acknowledged and never delivered."
  affected: 5.1.0
  fixed: 5.1.1
  profile: java-dledger
  driver: wire
  broker: {timerWheelEnable: true}
  shows: [calendar.lost, outage.consumers.max]

- issue: 2357
  title: "A new DLedger master starts from stale delay offsets and delivers old delayed messages and retries again."
  affected: 4.8.0
  fixed: 4.9.0
  profile: java-dledger
  driver: wire
  shows: [expiry.duplicated]

- issue: 8032
  title: "After kill -9 a DLedger broker takes every record for invalid and truncates its consume queues."
  affected: 5.2.0
  fixed: 5.3.0
  profile: java-dledger
  driver: wire
  shows: [tagFilter.lost, sqlFilter.lost, broadcast.lost, backlog.lost, pull.lost, errors.lost, archive.lost, disappeared, offsetConflicts]

- issue: 7355
  title: "After an unclean stop a DLedger broker does not rebuild the missing tail of its consume queues."
  affected: 5.1.4
  fixed: 5.3.0
  profile: java-dledger
  driver: wire
  shows: [tagFilter.lost, sqlFilter.lost, broadcast.lost, backlog.lost, pull.lost, errors.lost, archive.lost, disappeared, offsetMismatches]

- issue: 1869
  title: "After a power cut the saved delay offset is past the end of the schedule queue, so new delay-level messages are skipped."
  affected: 4.9.1
  fixed: 4.9.2
  profile: java-single
  driver: wire
  broker: {flushIntervalCommitLog: 30000, flushDelayOffsetInterval: 1000}
  shows: [expiry.lost]

- issue: 9369
  title: "After a rewind, an orderly POP consumer gets the same messages for ever."
  affected: 5.3.2
  fixed: 5.3.3
  profile: java-proxy
  driver: wire
  broker: {popConsumerKVServiceEnable: true, popConsumerKVServiceInit: true}
  protocol: grpc
  shows: [orderly.duplicated, outage.consumers.max]
  coincidence: "That is not this bug, because a run over gRPC makes no rewind."

- issue: 9339
  title: "An orderly POP consumer with a filter is stuck for good behind a long run of messages that do not match."
  affected: 5.3.2
  fixed: 5.3.3
  profile: java-proxy
  driver: wire
  broker: {popConsumerKVServiceEnable: true, popConsumerKVServiceInit: true}
  protocol: grpc
  shows: [orderly.lost, outage.consumers.max]
  coincidence: "That is not this bug, because the group that stalled is not orderly."

- issue: 6570
  title: "A rejected oversized message still uses up a queue offset, so later messages carry wrong offsets and consumers skip messages."
  affected: 5.1.0
  fixed: 5.1.1
  profile: java-single
  driver: wire
  broker: {maxMessageSize: 65536}
  shows: [tagFilter.lost, sqlFilter.lost, broadcast.lost, backlog.lost, pull.lost, errors.lost, archive.lost, offsetMismatches, skippedOffsets]
