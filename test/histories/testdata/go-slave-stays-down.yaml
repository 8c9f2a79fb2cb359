done: >-
  An operator kills an asynchronous slave, which stays down. No client notices, but a node has died.
cluster: the profile go-2m-2s-async, as an external cluster
flags: --driver wire
steps:
  - at 2.09 s, kill broker-a-s
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 14s
      arrivals: 50/s
    drain: {duration: 40s}
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.unrecovered == 0"]
  producers: []
  consumers: []
  unrecovered: ["broker-a/1"]
