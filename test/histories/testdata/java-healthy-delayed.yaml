done: >-
  Nothing is done to a warm master. Half of the messages are delayed by 5 s, and are no work before they are due.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
workload: |
  producers: {p: {delay: {level: 2, share: 50%}}}
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 12s
      arrivals: 20/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 2s, outage.consumers.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers: []
  consumers: []
