done: >-
  The run freezes the only master for 2 s, and later for 5 s, which is beyond the send timeout. Consumers have work only
  if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  The limit on the length was too tight. The thawed broker first works off the sends that have already timed out: the
  timeline has no acknowledgement until 16.05 s.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 20s
      arrivals: 50/s
      events:
        - {at: 3s, fault: {freeze: broker-a, for: 2s}}
        - {at: 10s, fault: {freeze: broker-a, for: 5s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 4s, freeze.client <= 10s, outage.total <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 4s"]
  producers:
    - {broker: broker-a, start: [2.8, 3.8], length: [1.7, 2.7], events: ["freeze broker-a"]}
    - {broker: broker-a, start: [9.8, 10.8], length: [5.9, 6.5], events: ["freeze broker-a"]}
  consumers:
    - {broker: broker-a, start: [2.5, 6.5], length: [0, 3.5], optional: true}
    - {broker: broker-a, start: [9.5, 16.5], length: [0, 6.5], optional: true}
