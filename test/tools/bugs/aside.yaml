# Five released bugs that were set aside by a hash of their numbers, before chaos.yaml and upgrade.yaml were written. They
# test whether the workloads find bugs that their author did not know, so do not read on while you change the workloads.

- issue: 9654
  title: "A timer message whose body is close to maxMessageSize is acknowledged and then dropped."
  affected: 5.5.0
  fixed: 5.5.1
  profile: java-single
  driver: wire
  broker: {maxMessageSize: 65536}
  shows: [calendar.lost]

- issue: 7480
  title: "After a power cut the timer's checkpoint points past the end of its queue, so new timer messages are skipped."
  affected: 5.3.1
  fixed: 5.3.2
  profile: java-single
  driver: wire
  broker: {flushIntervalCommitLog: 10000}
  shows: [calendar.lost]

- issue: 6339
  title: "A message that POP redelivers has lost its flag."
  affected: 5.1.0
  fixed: 5.1.1
  profile: java-single
  driver: wire
  shows: [corrupt]

- issue: 8601
  title: "Once a POP group exceeds the in-flight limit, its queue stays locked for one to two minutes."
  affected: 5.3.0
  fixed: 5.3.1
  profile: java-single
  driver: wire
  broker: {enablePopMessageThreshold: true, popInflightMessageThreshold: 10}
  shows: [outage.consumers.max]

- issue: 8332
  title: "Java's push consumer in POP mode keeps handing a failing message to the listener beyond maxReconsumeTimes."
  affected: 5.3.0
  fixed: 5.3.1
  profile: java-single
  driver: client-java
  inClient: true
  shows: [overRetried]
