done: >-
  A relay holds the pulls of queue 2 for 8 s. The pull that the broker already has is still answered.
corrected: >-
  An outage of queue 2 was expected. But the client collapsed for lack of CPU time, and 89% of its sends failed, so the
  queue had no work. The outages are the periods without an acknowledgement in the timeline.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false
steps:
  - at 5.42 s, hold-pulls 2
  - at 13.38 s, heal
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 18s
      arrivals: 40/s
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 5s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["send.errorRate <= 1%"]
  producers:
    - {broker: broker-a, start: [4, 5.1], length: [5.9, 8]}
    - {broker: broker-a, start: [11, 12.1], length: [2, 4]}
    - {broker: broker-a, start: [14, 15], length: [1, 3]}
    - {broker: broker-a, start: [18, 19], length: [1, 2.2]}
    - {broker: broker-a, start: [19, 20.3], length: [3.8, 6], open: true}
  consumers: []
