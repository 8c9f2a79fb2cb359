done: >-
  The run freezes a synchronous slave for 2 s, so its master acknowledges nothing. Consumers are served.
cluster: the profile go-2m-2s-sync
flags: --driver wire
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 12s
      arrivals: 50/s
      events:
        - {at: 4s, fault: {freeze: slave of broker-b, for: 2s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 1s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 1s"]
  producers:
    - {broker: broker-b, start: [3.8, 4.8], length: [1.7, 2.7], events: ["freeze broker-b-s"]}
  consumers: []
