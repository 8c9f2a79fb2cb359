# Three nodes of Apache Kafka, each both broker and controller (KRaft). Every partition has a
# replica on each. "master of broker-a" is the node that leads the most partitions.
name: kafka-3
description: three nodes of Apache Kafka that acknowledge what at least two have; needs Java 17 and Maven
system: kafka
kind: java
java: {version: 4.4.0, heap: 1g}
settings:
  message.max.bytes: 4325376    # RocketMQ's 4 MiB, and room for headers
  group.initial.rebalance.delay.ms: 0   # consumers join at once, as in Kafka's sample configuration
  offsets.topic.num.partitions: 4       # instead of 50, so that the first group starts sooner
  default.replication.factor: 3
  min.insync.replicas: 2
  broker.session.timeout.ms: 9000   # the default: a dead leader is replaced after this long
nodes:
  - {name: broker-a, role: broker, replicas: 3}
