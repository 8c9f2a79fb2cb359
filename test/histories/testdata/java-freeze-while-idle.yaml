done: >-
  An operator freezes the only master for 3 s, while nothing is sent or due. A path that nobody uses has no gap.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 7.07 s, freeze broker-b
  - at 10.08 s, thaw broker-b
workload: |
  drill: true
  consumers: {c: {}}
  phases:
    load: {duration: 18s, arrivals: {steps: [20/s, 0/s, 20/s]}}
    drain: {duration: 30s}
  thresholds: [outage.count == 0]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers: []
  consumers: []
