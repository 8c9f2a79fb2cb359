done: >-
  The run freezes one of two masters for 2.5 s. The acknowledgements of the other must not end the gap. Consumers have
  work only if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  One outage of 2.5 s was expected. The brokers were cold and short of CPU time: the timeline has waits of more than 1 s
  before the freeze, and half of all sends fail until 14 s.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver wire
workload: |
  consumers: {c: }
  phases:
    load: {duration: 12s, arrivals: 100/s, events: [{at: 4s, fault: {freeze: master of broker-a, for: 2500ms}}]}
  thresholds: [freeze.client <= 1500ms]
  limits: {lateness: 1s}
expect:
  verdict: FAIL
  refuted: ["freeze.client <= 1500ms", "send.errorRate <= 1%"]
  producers:
    - {broker: broker-b, start: [0, 1], length: [1, 1.5]}
    - {broker: broker-a, start: [2, 3], length: [1, 2.5]}
    - {broker: broker-a, start: [4.2, 4.8], length: [8.5, 9.6], events: ["freeze broker-a"]}
  consumers:
    - {broker: broker-b, start: [0, 1], length: [1, 1.7]}
    - {broker: broker-a, start: [3.5, 8], length: [0, 4], optional: true}
