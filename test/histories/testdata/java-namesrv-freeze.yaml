done: >-
  An operator freezes the only name server for 6 s. The clients keep their routes.
corrected: >-
  PASS was expected. But the thawed name server has dropped broker-a from its routes until the end of the run: all 100
  sends of a new producer went to broker-b. The existing clients were served throughout.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
steps:
  - at 4.1 s, freeze namesrv
  - at 10.11 s, thaw namesrv
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 1s, outage.consumers.max <= 1s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  producers: []
  consumers: []
  refuted: ["outage.unrecovered == 0"]
  unrecovered: ["broker-a"]
