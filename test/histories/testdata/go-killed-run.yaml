done: >-
  An operator freezes the only master for 4 s, and later kills the generator. The history so far refutes the limit.
  Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 3.02 s, freeze broker-a
  - at 7.0 s, thaw broker-a
  - at 16.0 s, kill generator
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 40s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 2s"]
  producers:
    - {broker: broker-a, start: [2.82, 3.42], length: [3.58, 4.58]}
  consumers:
    - {broker: broker-a, start: [2.52, 8.5], length: [0, 5.48], optional: true}
