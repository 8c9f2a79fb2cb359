# One producer sends at a constant rate, and one consumer checks that every message
# arrives. This is what runs when flags are given instead of a workload:
#
#   rmqbench run --rate 5000/s --duration 30s --size 1KiB
#   rmqbench run --rate max --duration 10s --driver wire
#
# What to look at: the acknowledged rate, the p99 of sends, and lost messages. There
# is no warm-up, so the run sends exactly rate × duration messages.

description: "one producer at a constant rate and one consumer: the run that needs no file"

topics:
  rmqbench: {queues: 8}

producers:
  producer: {size: 1KiB}

consumers:
  consumer: {}

phases:
  load: {duration: 10s, arrivals: 1000/s}
  drain: {duration: 2m}       # ends as soon as the consumer has caught up

thresholds:
  - lost == 0

limits: {lateness: 50ms}
