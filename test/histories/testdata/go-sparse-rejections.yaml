done: >-
  A relay rejects all sends for 6 s of a drill. Each of 30 producers sends only once in 1.5 s, but nobody is served for
  6 s. A gap ends with the last failure of a producer that does not try again within the stall limit, so the outage can
  be 1.5 s shorter.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 4.42 s, reject-every 1
  - at 10.41 s, heal
workload: |
  drill: true
  producers: {p: {count: 30}}
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 20/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 3s"]
  producers:
    - {broker: broker-a, start: [4.22, 6.02], length: [4.4, 7.7]}
  consumers: []
