done: >-
  A group grows from 1 to 3 members and shrinks to 2. The broker notifies the members, so a queue waits for a moment at
  most.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 50/s
      events:
        - {at: 4s, members: {c: 3}}
        - {at: 9s, members: {c: 2}}
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers: []
  consumers: []
