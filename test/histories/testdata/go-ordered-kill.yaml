done: >-
  An operator kills one of two masters for 9 s while the orderly group is paused. Its keys move to the other master and
  overtake their older messages, which wait from the end of the pause until the master is back.
cluster: two masters of refbroker, as an external cluster
flags: --driver wire
steps:
  - at 4.47 s, kill broker-a
  - at 13.55 s, start broker-a
workload: |
  drill: true
  topics: {orders: {queues: 2}}
  producers: {shop: {ordered: true, size: 64B, keys: {kind: uniform, count: 20}}}
  consumers: {stock: {mode: orderly}}
  phases:
    load: {duration: 20s, arrivals: 100/s, events: [{at: 4s, pause: {group: stock, for: 4s}}]}
    drain: {duration: 60s}
  thresholds: [lost == 0, outOfOrder == 0]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outOfOrder == 0"]
  producers:
    - {broker: broker-a, start: [4.17, 5.47], length: [0, 2], optional: true}
  consumers:
    - {broker: broker-a, start: [7.8, 8.6], length: [4.95, 27.55], group: stock}
