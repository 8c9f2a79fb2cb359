done: >-
  The run freezes one of two masters for 2 s under ordered messages. No send times out and no key moves, so the order
  holds. Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  faultProbes: false
  producers: {p: {ordered: true, keys: {kind: uniform, count: 50}}}
  topics: {orders: {queues: 4}}
  consumers: {c: {mode: orderly}}
  phases:
    load:
      duration: 14s
      arrivals: 50/s
      events:
        - {at: 5s, fault: {freeze: broker-a, for: 2s}}
    drain: {duration: 40s}
  thresholds: [outOfOrder == 0, outage.max <= 4s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [4.8, 5.8], length: [1.7, 2.7], events: ["freeze broker-a"]}
  consumers:
    - {broker: broker-a, start: [4.5, 8.5], length: [0, 3.5], optional: true}
