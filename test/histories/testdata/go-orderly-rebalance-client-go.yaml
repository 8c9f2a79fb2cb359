done: >-
  A second orderly member joins. client-go does not unlock the queues that it gives up, so they wait until the lock
  expires (60 s after it was taken) and the next rebalance. It also pauses a newly locked queue for 3 s.
cluster: the profile go-single
flags: --driver client-go
workload: |
  producers: {p: {ordered: true, keys: {kind: uniform, count: 50}}}
  topics: {orders: {queues: 4}}
  consumers: {c: {mode: orderly}}
  phases:
    load:
      duration: 14s
      arrivals: 30/s
      events:
        - {at: 7s, members: {c: 2}}
    drain: {duration: 110s}
  thresholds: [outage.consumers.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.consumers.max <= 10s"]
  producers: []
  consumers:
    - {broker: broker-a, start: [6.8, 9], length: [45, 86], events: ["members c"], group: c}
    - {broker: broker-a, start: [0, 1], length: [0, 4], optional: true}
