done: >-
  A relay holds the pulls of queue 0 for 7 s, while the other queues keep the handlers about half busy. The group is
  paused for 0.5 s in between, which does not end the gap.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 4.46 s, hold-pulls 0
  - at 11.42 s, heal
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {threads: 8, processing: 100ms}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
      events:
        - {at: 7s, pause: {group: c, for: 500ms}}
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 5s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.consumers.max <= 5s"]
  producers: []
  consumers:
    - {broker: broker-a, start: [4.26, 4.86], length: [6.56, 7.56], group: c, queues: [0]}
