done: >-
  An operator freezes the only master for 6 s. The timeout covers all attempts, so the client cannot retry. Consumers
  have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false
steps:
  - at 8.11 s, freeze broker-a
  - at 14.11 s, thaw broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 20s
      arrivals: 20/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 4s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 4s"]
  producers:
    - {broker: broker-a, start: [7.91, 8.51], length: [5.6, 7.5]}
  consumers:
    - {broker: broker-a, start: [7.61, 15.61], length: [0, 7.5], optional: true}
