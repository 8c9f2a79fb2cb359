done: >-
  An operator makes one of two masters read-only, and then stops it for good. The messages of the other master must not
  wait.
corrected: >-
  Rejections were expected once the master is read-only. But a read-only broker still accepts unordered messages, and
  the client keeps its route for 30 s. A few sends therefore fail when the master stops.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 4.24 s, read-only broker-a
  - at 9.25 s, stop broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {members: 2}}
  phases:
    load:
      duration: 40s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [{threshold: outage.unrecovered <= 1, replacesDefault: true}, outage.max <= 3s, outage.consumers.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  unrecovered: ["broker-a"]
  producers:
    - {broker: broker-a, start: [9.25, 12.25], length: [0, 1], events: ["down broker-a"]}
  consumers: []
