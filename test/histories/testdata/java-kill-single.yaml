done: >-
  An operator kills the only master and starts it again. Producers wait until it listens and has registered. Consumers
  have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
steps:
  - at 4.27 s, kill broker-a
  - at 66.44 s, start broker-a
  - at 80.45 s, Ctrl-C
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 150s
      arrivals: 30/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 2s"]
  producers:
    - {broker: broker-a, start: [4.07, 4.67], length: [61.77, 68.17], events: ["(down|unrouted) broker-a"]}
  consumers:
    - {broker: broker-a, start: [3.77, 74.44], length: [0, 70.17], optional: true}
