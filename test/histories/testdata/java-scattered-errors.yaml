done: >-
  A relay rejects every third send with SYSTEM_BUSY for 8 s of a drill. These are errors, and no outage that could
  excuse them.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
steps:
  - at 3.24 s, reject-every 3
  - at 11.23 s, heal
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 14s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 1s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["send.errorRate <= 1%"]
  producers: []
  consumers: []
