done: >-
  An operator kills the only master, which stays down. The outage is open, and fails a limit above its length. Consumers
  have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 3.58 s, kill broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 12s
      arrivals: 50/s
    drain: {duration: 3s}
  thresholds: [outage.max <= 60s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 60s", "outage.unrecovered == 0"]
  unrecovered: ["broker-a"]
  producers:
    - {broker: broker-a, start: [3.38, 3.98], length: [8.02, 12.42], open: true}
  consumers:
    - {broker: broker-a, start: [4.5, 6], length: [0, 12], optional: true, open: true}
