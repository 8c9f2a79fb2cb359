done: >-
  An operator freezes the only master for 7 s under a single sender that waits for each response. Only two sends fail.
  Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
steps:
  - at 4.13 s, freeze broker-b
  - at 11.15 s, thaw broker-b
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: {closedLoop: {concurrency: 1, think: 40ms}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 5s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 5s"]
  producers:
    - {broker: broker-b, start: [3.93, 4.53], length: [6.62, 8.22]}
  consumers:
    - {broker: broker-b, start: [3.63, 12.65], length: [0, 8.52], optional: true}
