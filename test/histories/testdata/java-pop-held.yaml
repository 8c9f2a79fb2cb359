done: >-
  A relay holds all POP requests for 6 s. Sends, and a second group that pulls, are not affected.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 1.55 s, hold-pops
  - at 7.55 s, heal
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {mode: pop}, other: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.consumers.max <= 3s"]
  producers: []
  consumers:
    - {broker: broker-a, start: [1.35, 2.55], length: [5.0, 7.0], group: c}
