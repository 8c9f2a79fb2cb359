done: >-
  Nothing is done to two masters on a busy machine.
corrected: >-
  PASS was expected. But the cold brokers acknowledge nothing for more than 2 s, most sends fail until 6 s, and the
  timeline has no delivery until after 5 s.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 30/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 3s, outage.consumers.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  producers:
    - {broker: broker-b, start: [0, 0.2], length: [3, 4]}
    - {broker: broker-b, start: [3, 4], length: [1, 3]}
  consumers:
    - {broker: broker-a, start: [2, 3], length: [3, 4]}
  refuted: ["outage.max <= 3s", "outage.consumers.max <= 3s", "send.errorRate <= 1%"]
