# Orders are created, paid, shipped and received. All messages of an order have the
# same key, go to the same queue, and must be handled in sequence, even while
# consumers come and go and the broker is restarted.
#
#   rmqbench run orderstream.yaml
#   rmqbench run orderstream.yaml --set scale=60                          an hour and a quarter
#   rmqbench run orderstream.yaml --set producers.orders.keys.open=5000   more orders open at a time
#
# What to look at: "out of order" has to be 0. The sequence is checked at the
# consumer, key by key. "Redelivered" counts messages that came again because a
# consumer or the broker stopped before they were committed; that is allowed.
# The end-to-end latency shows how long a queue pauses when another consumer
# takes it over: the new one has to get the lock first.
#
# With several masters, the restart moves keys to other queues, and their later
# messages can overtake earlier ones. The run then fails, and says so.

description: "orders created, paid, shipped, received: strict order per order, through rebalances and a broker restart"

topics:
  orders: {queues: 8}

producers:
  orders:
    count: 4
    ordered: true             # the next step of an order is sent when the result of the previous one is known
    timeout: 3s
    size: {distribution: lognormal, median: 600B, sigma: 0.4, min: 256B, max: 4KiB}
    keys: {kind: flow, steps: [created, paid, shipped, received], open: 500, prefix: order-}
    content:
      kind: json
      template: '{"order":"{{key}}","status":"{{step}}","currency":"CNY"}'

consumers:
  tracking:                   # what the customer sees
    mode: orderly
    members: 2
    threads: 8
    processing: {distribution: lognormal, median: 300us, sigma: 0.5, max: 10ms}

phases:
  warm-up: {duration: 5s, arrivals: 200/s}
  steady: {duration: 20s, arrivals: {rate: 400/s, process: poisson}}
  rebalance:                  # a third consumer joins, then two leave
    duration: 30s
    arrivals: {rate: 400/s, process: poisson}
    events:
      - {at: 3s, members: {tracking: 3}}
      - {at: 18s, members: {tracking: 1}}
  restart:                    # an upgrade in the middle of the day
    duration: 25s
    arrivals: {rate: 400/s, process: poisson}
    events:
      - {at: 5s, fault: {restart: master of broker-a, for: 1s}}
  drain: {duration: 60s}

thresholds:
  - outOfOrder == 0
  - lost == 0
  - duplicated == 0
  - corrupt == 0
  - steady.send.errorRate == 0%
  - steady.send.p99 <= 200ms

limits: {lateness: 20ms}
