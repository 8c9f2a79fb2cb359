done: >-
  An operator makes the only master read-only for 5 s. That is an event, and no outage.
corrected: >-
  Rejections were expected once the master is read-only. But a read-only broker still accepts unordered messages, and
  the client keeps its route for 30 s. The timeline has no error.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 4.23 s, read-only broker-a
  - at 9.23 s, writable broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  refuted: []
  producers: []
  consumers: []
