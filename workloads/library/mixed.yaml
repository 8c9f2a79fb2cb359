# A cluster on a working day: orders are consumed in strict order, payments are
# transactions, clicks come in batches, reminders are delayed, prices are broadcast.
#
#   rmqbench run mixed.yaml
#   rmqbench run mixed.yaml --set scale=60
#   rmqbench run mixed.yaml --set intensity=3
#
# What to look at: the table by group. Does the bulk traffic (clicks) slow down
# orders and payments?

description: "a working day: orders, payments, clicks, reminders and prices on one cluster"

broker:
  transactionTimeOut: 3000
  transactionCheckInterval: 3000
  transactionOpBatchInterval: 500         # has to be well below transactionTimeOut

topics:
  orders: {queues: 8}
  payments: {queues: 4}
  clicks: {queues: 8}
  reminders: {queues: 4}
  prices: {queues: 4}

producers:
  orders:
    topic: orders
    count: 2
    ordered: true
    keys: {kind: flow, steps: [created, paid, shipped, received], open: 200, prefix: order-}
  payments: {topic: payments, keys: sequential, transaction: {commit: 95%, rollback: 5%}}
  clicks: {topic: clicks, batch: 16, size: 200B}
  reminders: {topic: reminders, delay: 5s}
  prices: {topic: prices, size: 256B, tags: [up, down]}

consumers:
  tracking: {topic: orders, mode: orderly, members: 2}
  accounting: {topic: payments, processing: 500us}
  analytics: {topic: clicks, mode: pull, pullBatch: 32}
  calendar: {topic: reminders}
  caches: {topic: prices, broadcast: true, members: 2}
  discounts: {topic: prices, tags: [down]}

phases:
  warm-up: {duration: 5s, arrivals: {orders: 50/s, payments: 20/s, clicks: 160/s, reminders: 20/s, prices: 20/s}}
  day: {duration: 30s, arrivals: {orders: 150/s, payments: 50/s, clicks: 1600/s, reminders: 30/s, prices: 50/s}}
  evening:
    duration: 30s
    arrivals:
      orders: {rate: 300/s, process: poisson}
      payments: {rate: 100/s, process: poisson}
      clicks: {bursts: {rate: 1600/s, burst: 8000/s, every: 10s, for: 2s}}
      reminders: 50/s
      prices: {ramp: {from: 50/s, to: 300/s}}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - duplicated == 0
  - outOfOrder == 0
  - visible == 0
  - early == 0
  - send.errorRate <= 0.1%
  - evening.orders.send.p99 <= 300ms

limits: {lateness: 20ms}
