done: >-
  The run freezes a broker with its local proxy for 5 s. The clients use gRPC, which hides the broker. Consumers have
  work only if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  The stalls of the cold broker were not foreseen. The timeline has no acknowledgement until after 1 s, and no delivery
  until after 3 s or from 17 s to 18 s. Messages take seconds until 7 s.
cluster: the profile java-proxy-local
flags: --driver wire --set java.heap=512m --set java.warmUp=false --set protocol=grpc
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 22s
      arrivals: 20/s
      events:
        - {at: 10s, fault: {freeze: broker-a, for: 5s}}
    drain: {duration: 80s}
  thresholds: [outage.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 3s"]
  producers:
    - {start: [0, 0.2], length: [1, 1.6]}
    - {start: [9.8, 10.8], length: [4.7, 6.5], events: ["freeze broker-a"]}
  consumers:
    - {start: [1, 1.6], length: [1.4, 3]}
    - {start: [4, 7], length: [0, 2], optional: true}
    - {start: [9.5, 11], length: [0, 8], optional: true}
    - {start: [16.5, 17.1], length: [1, 2]}
