# One stream, many readers. Price changes go to every cache by broadcast, and to
# consumer groups that take all messages, some tags, or what an SQL filter selects.
#
#   rmqbench run fanout.yaml
#   rmqbench run fanout.yaml --set scale=60
#   rmqbench run fanout.yaml --set consumers.caches.members=20
#
# What to look at: the table by group. Each message is stored once and read many
# times. Add groups and compare broker CPU and end-to-end latency: that is what
# another reader costs. Every member of "caches" has to get every message.

description: "one stream, many readers: broadcast, groups, tags and SQL filters"

topics:
  prices: {queues: 8}

producers:
  pricing:
    count: 2
    size: 512B
    keys: {kind: zipf, count: 5000, prefix: sku-}
    tags: {up: 45%, down: 45%, gone: 10%}
    properties:
      region: {cn: 70%, eu: 20%, us: 10%}
      percent: {distribution: uniform, from: 1, to: 50}

consumers:
  caches: {broadcast: true, members: 3}
  search: {members: 2}
  recommendations: {}
  newsletter: {tags: [down]}
  stock: {tags: [gone], processing: 1ms}
  bargains: {sql: "region = 'cn' AND percent >= 25"}
  reporting: {mode: pull}

phases:
  warm-up: {duration: 5s, arrivals: 100/s}
  calm: {duration: 20s, arrivals: {rate: 200/s, process: poisson}}
  sale: {duration: 30s, arrivals: {rate: 600/s, process: poisson}}
  drain: {duration: 45s}

thresholds:
  - lost == 0
  - duplicated == 0
  - corrupt == 0
  - sale.send.p99 <= 300ms
  - sale.search.receive.p99 <= 1s

limits: {lateness: 20ms}
