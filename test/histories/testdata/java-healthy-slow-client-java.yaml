done: >-
  A relay holds the pulls of a queue for only 30 ms. The client is short of CPU time, so sends take up to 3 s, but they
  keep being acknowledged.
corrected: >-
  The pulls were to be held for 8 s, but that step came late.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false
steps:
  - at 1.29 s, hold-pulls 2
  - at 1.32 s, heal
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 18s
      arrivals: 40/s
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 5s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  refuted: []
  producers: []
  consumers: []
