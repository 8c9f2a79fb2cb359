# The clients of the other workloads in this directory, which docs/brokers.md and docs/java.md describe. RabbitMQ and ActiveMQ
# have one queue for each topic, so every system gets four topics with one queue, one producer and one consumer each.
vars: {length: 30s}
topics: {a: {queues: 1}, b: {queues: 1}, c: {queues: 1}, d: {queues: 1}}
producers:
  a: {topic: a, size: 1KiB}
  b: {topic: b, size: 1KiB}
  c: {topic: c, size: 1KiB}
  d: {topic: d, size: 1KiB}
consumers: {a: {topic: a}, b: {topic: b}, c: {topic: c}, d: {topic: d}}
