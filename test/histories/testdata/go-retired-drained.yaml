done: >-
  An operator makes one of two masters read-only, waits until the clients have refreshed their routes (30 s), and stops
  it for good. The messages of the other master must not wait.
cluster: two masters of refbroker, as an external cluster
flags: --driver wire
steps:
  - at 3.41 s, read-only broker-a
  - at 36.41 s, stop broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {members: 2}}
  phases:
    load:
      duration: 65s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [{threshold: outage.unrecovered <= 1, replacesDefault: true}, outage.max <= 3s, outage.consumers.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  unrecovered: ["broker-a"]
  producers: []
  consumers: []
