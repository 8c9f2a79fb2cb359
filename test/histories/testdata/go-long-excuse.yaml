done: >-
  The run kills the broker for 1 s. A relay rejects every third send from then until 5 s before the end, which the fault
  does not excuse. Consumers have work only if a message was acknowledged just before the fault, or before they
  reconnect.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 1.68 s, reject-every 3
  - at 52.62 s, heal
workload: |
  consumers: {c: }
  phases:
    load: {duration: 60s, arrivals: 50/s, events: [{at: 2s, fault: {kill: broker-a, for: 1s}}]}
    drain: {duration: 5s}
  limits: {lateness: 1s}
  faultProbes: false
expect:
  verdict: FAIL
  refuted: ["send.errorRate <= 1%"]
  producers:
    - {broker: broker-a, start: [1.8, 3.5], length: [0.7, 5], events: ["kill broker-a"]}
  consumers:
    - {broker: broker-a, start: [1.5, 8], length: [0, 6], optional: true}
