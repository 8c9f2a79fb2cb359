done: >-
  A relay drops the pulls of queue 1 from 4 s to 24 s. The client pulls again after its timeout of 30 s.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 4.11 s, drop-pulls 1
  - at 24.1 s, heal
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: }
  phases:
    load: {duration: 30s, arrivals: 100/s}
    drain: {duration: 60s}
  thresholds: [outage.consumers.max <= 5s]
  limits: {lateness: 1s}
expect:
  verdict: FAIL
  refuted: ["outage.consumers.max <= 5s"]
  producers: []
  consumers:
    - {broker: broker-a, start: [4.01, 4.41], length: [29.7, 32], group: c, queues: [1]}
