done: >-
  The run freezes the only master for 0.6 s. A gap below the stall limit counts at a fault. Consumers have work only if
  a message was acknowledged just before the fault, or before they reconnect.
cluster: the profile go-single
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
        - {at: 4s, fault: {freeze: broker-a, for: 0.6s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 0.3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 0.3s"]
  producers:
    - {broker: broker-a, start: [3.8, 4.8], length: [0.3, 1.0], events: ["freeze broker-a"]}
  consumers:
    - {broker: broker-a, start: [3.5, 6], length: [0, 1.5], optional: true}
