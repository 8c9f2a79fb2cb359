done: >-
  The generator itself is frozen for 4 s. The broker is healthy, so there is no outage, and the run is not valid.
cluster: the profile go-single
flags: --driver wire
steps:
  - at 4.28 s, freeze generator
  - at 8.3 s, thaw generator
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 14s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 1s, outage.consumers.max <= 1s]
  limits: {lateness: 2s}
expect:
  verdict: INVALID
  producers: []
  consumers: []
