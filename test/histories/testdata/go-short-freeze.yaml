done: >-
  The run freezes one of two masters for 2.5 s. The acknowledgements of the other must not end the gap. Consumers have
  work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: the profile go-2m-2s-async
flags: --driver wire
workload: |
  consumers: {c: }
  phases:
    load: {duration: 12s, arrivals: 100/s, events: [{at: 4s, fault: {freeze: master of broker-a, for: 2500ms}}]}
  thresholds: [freeze.client <= 1500ms]
  limits: {lateness: 1s}
expect:
  verdict: FAIL
  refuted: ["freeze.client <= 1500ms"]
  producers:
    - {broker: broker-a, start: [3.8, 4.8], length: [2.2, 3.2], events: ["freeze broker-a"]}
  consumers:
    - {broker: broker-a, start: [3.5, 8], length: [0, 4], optional: true}
