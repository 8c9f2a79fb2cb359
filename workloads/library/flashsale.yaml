# A flash sale, from the first visitors to the last order handled.
#
#   rmqbench run flashsale.yaml                                           the sale as written
#   rmqbench run flashsale.yaml --set intensity=2                         twice the customers
#   rmqbench run flashsale.yaml --set scale=60                            an hour of it
#   rmqbench run flashsale.yaml --set phases.rush.arrivals.rate=3000/s    a longer queue at the door
#   rmqbench validate flashsale.yaml                                      show the plan without running it

description: "a flash sale in one minute: calm, countdown, the spike at zero o'clock, the rush, and after"

topics:
  orders: {queues: 8}

producers:
  shop:                       # the web shop: every order is one message
    topic: orders
    count: 4                  # four servers, each with a connection of its own
    maxInFlight: 2048         # unanswered orders a server may have; any more are dropped and counted
    size: {distribution: lognormal, median: 1KiB, sigma: 0.4, min: 512B, max: 8KiB}
    content:
      kind: json
      template: '{"sku":"{{key}}","order":{{sequence}},"server":{{producer}},"quantity":1,"currency":"CNY","channel":"app"}'
    keys: {kind: zipf, count: 10000, exponent: 1.1, prefix: sku-}   # few articles get most of the orders
    tags: {created: 80%, paid: 15%, cancelled: 5%}

consumers:
  orders-fulfilment:          # handles every order, half a millisecond each
    topic: orders
    members: 2
    processing: {distribution: lognormal, median: 500us, sigma: 0.5, max: 20ms}
  orders-analytics:           # counts orders that were paid or cancelled
    topic: orders
    tags: [paid, cancelled]

phases:
  warm-up:                    # fills connections and caches; not judged
    duration: 5s
    arrivals: 200/s
  calm:                       # people are browsing
    duration: 10s
    arrivals: {rate: 300/s, process: poisson}
  countdown:                  # the clock runs down, everybody gets ready
    duration: 10s
    arrivals: {ramp: {from: 300/s, to: 1200/s}, process: poisson}
  spike:                      # zero o'clock
    duration: 5s
    arrivals: {rate: 2000/s, process: poisson}
  rush:                       # as long as stock lasts
    duration: 20s
    arrivals: {rate: 1200/s, process: poisson}
  cool-down:
    duration: 10s
    arrivals: {ramp: {from: 1200/s, to: 100/s}, process: poisson}
  drain:                      # until every order is handled, at most this long
    duration: 15s

thresholds:
  - lost == 0
  - duplicated == 0
  - send.errorRate <= 0.1%
  - calm.send.p99 <= 100ms
  - spike.send.p99 <= 500ms
  - rush.send.p99 <= 200ms
  - rush.receive.p99 <= 1s

limits:
  lateness: 20ms              # a generator later than this (p99) makes the run invalid
