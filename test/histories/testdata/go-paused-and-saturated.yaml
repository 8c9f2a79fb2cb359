done: >-
  One group is paused for 4 s, one has no members for 4 s, and one has too few handlers. Their messages wait, but no
  handler is free.
cluster: the profile go-single
flags: --driver client-go
workload: |
  topics: {orders: {queues: 4}}
  consumers: {paused: {}, late: {members: 0}, slow: {threads: 2, processing: 100ms}}
  phases:
    load:
      duration: 12s
      arrivals: 30/s
      events:
        - {at: 3s, pause: {group: paused, for: 4s}}
        - {at: 4s, members: {late: 1}}
    drain: {duration: 40s}
  thresholds: [outage.consumers.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers: []
  consumers: []
