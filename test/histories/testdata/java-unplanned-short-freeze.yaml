done: >-
  The only master freezes for 1.1 s in a run that is no drill. That is just above the stall limit, and no send times
  out. Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  A freeze of 6 s was planned, but it began late.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 2.23 s, freeze broker-a
  - at 3.32 s, thaw broker-a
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
  verdict: PASS
  refuted: []
  producers:
    - {broker: broker-a, start: [2.03, 2.63], length: [0.69, 1.69]}
  consumers:
    - {broker: broker-a, start: [1.73, 4.82], length: [0, 2.59], optional: true}
