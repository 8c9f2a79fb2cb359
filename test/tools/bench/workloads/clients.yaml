# The clients of the other workloads in this directory, which docs/brokers.md and docs/java.md describe. RabbitMQ and ActiveMQ
# have one queue for each topic, so every system gets four topics with one queue, one producer and one consumer each.
vars: {length: 30s}
topics: {a: {queues: 1}, b: {queues: 1}, c: {queues: 1}, d: {queues: 1}}
producers:          # With a key, a message gets an entry in RocketMQ's index, as every message of the official clients does.
  a: {topic: a, size: 1KiB, keys: {kind: uniform, count: 1000000}}
  b: {topic: b, size: 1KiB, keys: {kind: uniform, count: 1000000}}
  c: {topic: c, size: 1KiB, keys: {kind: uniform, count: 1000000}}
  d: {topic: d, size: 1KiB, keys: {kind: uniform, count: 1000000}}
consumers:          # pullBatch is also Kafka's number of records per poll, and the prefetch of RabbitMQ and ActiveMQ.
  a: {topic: a, pullBatch: 256}
  b: {topic: b, pullBatch: 256}
  c: {topic: c, pullBatch: 256}
  d: {topic: d, pullBatch: 256}
broker:             # These are settings of RocketMQ and refbroker, which the other systems ignore.
  maxTransferCountOnMessageInMemory: 1024       # A pull may return as much as Kafka's fetch of one partition, which is 1 MiB.
  maxTransferBytesOnMessageInMemory: 1048576
  waitTimeMillsInSendQueue: 3000                # No other system rejects a send because the send has waited for 200 ms.
  osPageCacheBusyTimeOutMills: 3000
