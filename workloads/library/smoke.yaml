# A few seconds of light load that use every part of the tool: for a first try, for
# tests and for CI.

description: "a few seconds of light load that touch everything"

topics:
  orders: {queues: 4}

producers:
  shop:
    count: 2
    size: {distribution: uniform, from: 512B, to: 2KiB}
    content: json
    keys: {kind: zipf, count: 1000, prefix: sku-}
    tags: [created, paid]

consumers:
  fulfilment: {}
  payments: {tags: paid}

phases:
  warm-up: {duration: 1s, arrivals: 100/s}
  ramp: {duration: 2s, arrivals: {ramp: {from: 100/s, to: 500/s}}}
  rush: {duration: 3s, arrivals: {rate: 500/s, process: poisson}}
  drain: {duration: 10s}

thresholds:
  - lost == 0
  - send.errorRate == 0%

limits: {lateness: 50ms, interval: 500ms}
