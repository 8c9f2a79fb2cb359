name: full
description: >
  everything
  at once
seed: 42
intensity: 2
topics:
  orders: {queues: 16}
  logs:
producers:
  shop:
    topic: orders
    count: 3
    maxInFlight: 77
    timeout: 1m30s
    size: {distribution: lognormal, median: 1KiB, sigma: 0.25, min: 256B, max: 1MiB}
    content: {kind: json, template: '{"k":"{{key}}","s":{{sequence}},"p":{{producer}}}'}
    keys: {kind: zipf, count: 1_000, exponent: 1.5, prefix: "sku-"}
    tags: {created: 70%, paid: 0.3}
  logger:
    topic: logs
    size: {from: 100B, to: 2KB}
    content: {kind: compressible, ratio: 25%}
    keys: {kind: sequential, prefix: l}
    tags: [info, warn]
consumers:
  billing:
    topic: orders
    members: 2
    tags: [paid, created]
    processing: {distribution: exponential, mean: 1ms, max: 1s}
    threads: 4
  audit: {topic: orders, tags: "paid||created", processing: 200us}
  all: {topic: logs, tags: "*", processing: {distribution: uniform, from: 0, to: 1ms}}
phases:
  start: {warmup: true, duration: 1s, arrivals: {shop: 10/s}}
  calm:
    duration: 4s
    arrivals:
      shop: {steps: [10/s, 20/s], process: poisson}
      logger: {points: [{at: 1s, rate: 60/m}, {at: 3s, rate: 1k/s}]}
  ramp:
    duration: 2s
    arrivals: {shop: {ramp: {from: 0/s, to: 1000/s}}}
  pause: {duration: 500ms}
  end: {drain: true, duration: 1m}
thresholds:
  - lost == 0
  - calm.send.p99.9  <=  1.5ms
  - receive.mean < 1s
  - calm.send.rate >= 10/s
  - "send.errorRate <= 0.1%"
  - ramp.send.count != 0
  - corrupt == 0
limits: {lateness: 5ms, drops: 1%, interval: 250ms}
