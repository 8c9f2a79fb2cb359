done: >-
  The run drops all packets between the only master and the clients for 5 s. TCP may need up to 3 s more to retransmit.
  Consumers have work only if a message was acknowledged just before the fault, or before they reconnect.
corrected: >-
  The stalls of the cold broker were not foreseen: 33 sends fail in the first 3 s, in which nothing is delivered. After
  the partition, the timeline has no acknowledgement until after 16 s.
cluster: the profile java-single
flags: --driver wire --set java.heap=512m --set java.warmUp=false
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 22s
      arrivals: 30/s
      events:
        - {at: 7s, fault: {partition: broker-a, from: clients, for: 5s}}
    drain: {duration: 40s}
  thresholds: [outage.max <= 3s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 3s", "send.errorRate <= 1%"]
  producers:
    - {broker: broker-a, start: [0, 0.2], length: [1, 1.8]}
    - {broker: broker-a, start: [6.8, 7.8], length: [8.8, 9.9], events: ["partition broker-a"]}
  consumers:
    - {broker: broker-a, start: [1, 2], length: [1, 2.4]}
    - {broker: broker-a, start: [6.5, 15], length: [0, 9], optional: true}
