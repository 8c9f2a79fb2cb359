description: "the master's pod is deleted at the peak"
topics: {orders: {queues: 8}}
producers:
  shop: {count: 4, size: 512B}
consumers:
  fulfilment: {members: 4}
phases:
  warm-up: {duration: 10s, arrivals: 100/s}
  peak:
    duration: 25s
    arrivals: 400/s
    events:
      - {at: 5s, fault: {kill: master of broker-a}}
  drain: {duration: 60s}
thresholds:
  - lost == 0
limits: {lateness: 1s}
