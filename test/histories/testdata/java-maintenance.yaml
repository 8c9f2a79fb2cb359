done: >-
  An operator makes one of two masters read-only, lets it drain, restarts it and makes it writable. No send fails, and
  the 90 s in which nobody uses the master are no outage. Consumers may wait for their next rebalance (20 s) once the
  master is back.
corrected: >-
  Two short outages were not foreseen. In the timeline, the first sends to the restarted, cold broker take up to 1.39 s,
  and messages of the other broker wait for up to 1.22 s at 22 s.
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false --set client.pollNameServerInterval=5000
steps:
  - at 4.65 s, read-only broker-a
  - at 12.45 s, stop broker-a
  - at 86.44 s, start broker-a
  - at 91.44 s, writable broker-a
  - at 104.83 s, Ctrl-C
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 200s
      arrivals: 30/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-a, start: [94, 95], length: [1.19, 1.39]}
  consumers:
    - {broker: broker-b, start: [21, 22], length: [1, 1.22]}
    - {broker: broker-a, start: [86.44, 104.83], length: [0, 26], optional: true}
