done: >-
  An operator freezes the only master three times for 2 s, with 0.7 s of service in between. These are three outages.
  Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
cluster: the profile go-single, as an external cluster
flags: --driver wire
steps:
  - at 3.36 s, freeze broker-a
  - at 5.35 s, thaw broker-a
  - at 6.05 s, freeze broker-a
  - at 8.04 s, thaw broker-a
  - at 8.75 s, freeze broker-a
  - at 10.74 s, thaw broker-a
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 15s
      arrivals: 50/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 3s, outage.count <= 2]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.count <= 2"]
  producers:
    - {broker: broker-a, start: [3.16, 3.76], length: [1.59, 2.59]}
    - {broker: broker-a, start: [5.85, 6.45], length: [1.59, 2.59]}
    - {broker: broker-a, start: [8.55, 9.15], length: [1.59, 2.59]}
  consumers:
    - {broker: broker-a, start: [2.86, 5.85], length: [0, 2.49], optional: true}
    - {broker: broker-a, start: [5.55, 8.54], length: [0, 2.49], optional: true}
    - {broker: broker-a, start: [8.25, 11.24], length: [0, 2.49], optional: true}
