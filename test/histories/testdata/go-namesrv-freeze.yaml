done: >-
  An operator freezes the only name server for 8 s of a drill. A relay rejects every third send meanwhile. The broker is
  never down, so these errors are scattered, and not excused.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 3.33 s, freeze namesrv
  - at 6.35 s, reject-every 3
  - at 10.81 s, heal
  - at 11.31 s, thaw namesrv
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
    drain: {duration: 40s}
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["send.errorRate <= 1%"]
  producers: []
  consumers: []
