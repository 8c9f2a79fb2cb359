done: >-
  An operator freezes one of two masters for only 10 ms, on a busy machine.
corrected: >-
  A freeze of 6 s was planned, but it began late.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false
steps:
  - at 1.6 s, freeze broker-b
  - at 1.61 s, thaw broker-b
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 18s
      arrivals: 30/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 4s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  refuted: []
  producers: []
  consumers: []
