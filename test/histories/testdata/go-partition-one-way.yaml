done: >-
  The run drops what the only master sends to the clients for 4 s. TCP may need up to 3 s more to retransmit. Consumers
  have work only if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  TCP needed 3.4 s: the timeline has no acknowledgement until after 11 s.
cluster: the profile go-single
flags: --driver wire
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
      events:
        - {at: 4s, fault: {partition: broker-a, from: clients, way: out, for: 4s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [3.8, 4.8], length: [6.9, 7.9], events: ["partition broker-a"]}
  consumers:
    - {broker: broker-a, start: [3.5, 11], length: [0, 8], optional: true}
