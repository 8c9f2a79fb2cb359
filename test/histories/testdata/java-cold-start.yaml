done: >-
  Nothing is done to a broker that has just started, on a busy machine.
corrected: >-
  PASS was expected. But in the timeline, the cold broker acknowledges its first send between 2 s and 3 s, and delivers
  its first message between 4 s and 5 s.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 2s, outage.consumers.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  producers:
    - {broker: broker-a, start: [0, 0.2], length: [2, 3]}
  consumers:
    - {broker: broker-a, start: [2, 3], length: [1, 2]}
  refuted: ["outage.max <= 2s", "send.errorRate <= 1%"]
