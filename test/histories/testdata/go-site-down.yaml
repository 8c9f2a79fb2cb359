done: >-
  The run freezes a master, a controller and one of two name servers at once, for 20 s. The controllers elect the slave
  after the heartbeat timeout of 10 s. That is one outage with three events. Consumers have work only if a message was
  acknowledged just before the fault, or before they reconnect.
cluster: two name servers, three controllers and two replicas of refbroker, with allAckInSyncStateSet
flags: --driver wire
workload: |
  consumers: {c: {members: 2}}
  phases:
    load:
      duration: 30s
      arrivals: 100/s
      events:
        - {at: 4s, fault: {freeze: master of broker-a, for: 20s}}
        - {at: 4s, fault: {freeze: controller follower, for: 20s}}
        - {at: 4s, fault: {freeze: ns1, for: 20s}}
  limits: {lateness: 2s}
expect:
  verdict: PASS
  producers:
    - broker: broker-a
      start: [3.8, 5]
      length: [8, 21]
      events: ["freeze broker-a-.", "freeze controller-.", "freeze ns1"]
  consumers:
    - {broker: broker-a, start: [3.5, 25], length: [0, 31], optional: true}
