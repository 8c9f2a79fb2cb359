# One node of Apache Kafka that is both broker and controller (KRaft). Maven downloads the
# jars once into the user's cache. Settings are the keys of server.properties.
name: kafka-single
description: one node of Apache Kafka; needs Java 17 and Maven
system: kafka
kind: java
java: {version: 4.4.0, heap: 2g}
settings:
  message.max.bytes: 4325376    # RocketMQ's 4 MiB, and room for headers
  group.initial.rebalance.delay.ms: 0   # consumers join at once, as in Kafka's sample configuration
  offsets.topic.num.partitions: 4       # instead of 50, so that the first group starts sooner
  offsets.topic.replication.factor: 1
nodes:
  - {name: broker-a, role: broker}
