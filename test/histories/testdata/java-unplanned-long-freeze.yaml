done: >-
  The only master freezes for 6 s in a run that is no drill, so nothing excuses the timeouts. Consumers have work only
  if a message was acknowledged just before the fault, or before they reconnect.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 4.21 s, freeze broker-a
  - at 10.2 s, thaw broker-a
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["send.errorRate <= 1%"]
  producers:
    - {broker: broker-a, start: [4.01, 4.61], length: [5.59, 7.49]}
  consumers:
    - {broker: broker-a, start: [3.71, 11.7], length: [0, 7.49], optional: true}
