done: >-
  The run kills the only proxy for 3 s. The gRPC client reconnects with a backoff. A message that the proxy had fetched
  can stay invisible for a minute.
cluster: the profile go-proxy
flags: --driver wire --set protocol=grpc
workload: |
  faultProbes: false
  topics: {orders: {queues: 4}}
  consumers: {c: {}}
  phases:
    load:
      duration: 16s
      arrivals: 50/s
      events:
        - {at: 4s, fault: {kill: proxy, for: 3s}}
    drain: {duration: 80s}
  thresholds: [outage.max <= 2s]
  limits: {lateness: 2s}
expect:
  verdict: FAIL
  refuted: ["outage.max <= 2s"]
  producers:
    - {start: [3.8, 4.8], length: [2.7, 7], events: ["kill proxy"]}
  consumers:
    - {start: [3.5, 12], length: [0, 70], optional: true}
