done: >-
  An operator makes one of two masters read-only, waits until the clients have refreshed their routes (30 s), keeps it
  down for 11 s and makes it writable. No send fails or waits.
cluster: two masters of refbroker, as an external cluster
flags: --driver wire
steps:
  - at 3.47 s, read-only broker-a
  - at 36.46 s, stop broker-a
  - at 50.34 s, start broker-a
  - at 52.35 s, writable broker-a
  - at 66.46 s, Ctrl-C
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 90s
      arrivals: 30/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers: []
  consumers: []
