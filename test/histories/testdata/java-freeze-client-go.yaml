done: >-
  An operator freezes the only master for 3.4 s in a drill, which excuses the errors. Consumers have work only if a
  message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  The limit on the length was too tight. The thawed broker first works off the sends that have already timed out: the
  timeline has the next acknowledgement between 5 s and 6 s.
cluster: one master of RocketMQ 5.3.3, as an external cluster
flags: --driver client-go
steps:
  - at 1.42 s, freeze broker-a
  - at 4.78 s, thaw broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [1.22, 1.82], length: [2.96, 4.66]}
  consumers:
    - {broker: broker-a, start: [0.92, 6.28], length: [0, 4.86], optional: true}
