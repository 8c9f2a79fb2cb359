done: >-
  An operator makes one of two masters read-only, restarts it 7 s later and makes it writable. The time in which nobody
  uses the master is no outage.
corrected: >-
  Rejections were expected once the master is read-only. But a read-only broker still accepts unordered messages, and
  the client keeps its route for 30 s. A few sends therefore fail when the master stops.
cluster: two masters of refbroker, as an external cluster
flags: --driver wire
steps:
  - at 2.71 s, read-only broker-a
  - at 9.89 s, stop broker-a
  - at 16.7 s, start broker-a
  - at 21.73 s, writable broker-a
  - at 33.81 s, Ctrl-C
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 90s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [9.89, 12.89], length: [0, 1], events: ["down broker-a"]}
  consumers: []
