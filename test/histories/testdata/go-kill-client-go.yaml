done: >-
  The run kills one of two masters for 5 s. The client keeps its route and does not retry, so its sends fail until the
  master is back. Consumers have work only if a message was acknowledged just before the fault, or before they
  reconnect.
cluster: two masters of refbroker
flags: --driver client-go
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 18s
      arrivals: 50/s
      events:
        - {at: 4s, fault: {kill: broker-a, for: 5s}}
    drain: {duration: 60s}
  thresholds: [kill.client <= 3s, outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["kill.client <= 3s"]
  producers:
    - {broker: broker-a, start: [3.8, 4.8], length: [4.7, 7.5], events: ["kill broker-a"]}
  consumers:
    - {broker: broker-a, start: [3.5, 12], length: [0, 35], optional: true}
