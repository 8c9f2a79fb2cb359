done: >-
  Nothing is done to a warm master on a busy machine. One group uses POP, one pulls, and one broadcasts.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  topics: {orders: {queues: 4}}
  consumers: {a: {mode: pop}, b: {mode: pull}, c: {broadcast: true, members: 2}}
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
