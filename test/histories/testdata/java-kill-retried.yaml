done: >-
  An operator kills one of two masters and starts it again. The client retries failed sends on the other. Sends may time
  out just after the kill, and while the restarted master is cold, but the time in between is no outage. Consumers may
  wait for their next route and rebalance (25 s).
cluster: two masters of RocketMQ 5.3.3, as an external cluster
flags: --driver client-java --set java.warmUp=false --set client.pollNameServerInterval=5000
steps:
  - at 6.15 s, kill broker-b
  - at 52.12 s, start broker-b
  - at 66.12 s, Ctrl-C
workload: |
  drill: true
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 200s
      arrivals: 20/s
    drain: {duration: 40s}
  thresholds: [outage.max <= 10s]
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - {broker: broker-b, start: [5.65, 7.15], length: [0, 5], optional: true}
    - {broker: broker-b, start: [52.12, 66.12], length: [0, 8], optional: true}
  consumers:
    - {broker: broker-b, start: [5.65, 82.12], length: [0, 75.97], optional: true}
    - {broker: broker-a, start: [6.15, 66.12], length: [0, 2], optional: true}
