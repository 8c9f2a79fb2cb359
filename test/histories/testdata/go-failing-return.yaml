done: >-
  An operator kills one of two masters, and the producer goes on with the other. When the master is back, a relay
  rejects its sends for a while. The time in which nobody used the master belongs to no gap. Consumers have work only if
  a message was acknowledged just before the fault, or before they reconnect.
cluster: two masters of refbroker, as an external cluster
flags: --driver wire
steps:
  - at 3.25 s, kill broker-a
  - at 10.24 s, reject-every 1
  - at 14.98 s, start broker-a
  - at 39.24 s, heal
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 44s
      arrivals: 40/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 28s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [14.78, 36], length: [2, 24.76]}
    - {broker: broker-a, start: [2.95, 4.25], length: [0, 2], optional: true}
  consumers:
    - {broker: broker-a, start: [2.75, 36.98], length: [0, 33.73], optional: true}
