done: >-
  The run freezes broker-a from 3 s to 7 s, and broker-b from 5 s to 11 s. That is one outage with the length of the
  longer gap, not of their union. Consumers have work only if a message was acknowledged just before the fault, or
  before they reconnect.
corrected: >-
  The limit on the length was too tight. The thawed broker first works off the sends that have already timed out: the
  timeline has only the acknowledgements of broker-a until 12 s.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 17s
      arrivals: 50/s
      events:
        - {at: 3s, fault: {freeze: broker-a, for: 4s}}
        - {at: 5s, fault: {freeze: broker-b, for: 6s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 7.5s, freeze.client <= 7500ms]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-b, start: [4.8, 5.8], length: [6.7, 7.4], events: ["freeze broker-a", "freeze broker-b"]}
  consumers:
    - {broker: broker-a, start: [2.5, 8.5], length: [0, 5.5], optional: true}
    - {broker: broker-b, start: [4.5, 12.5], length: [0, 7.5], optional: true}
