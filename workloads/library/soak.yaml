# Two days, compressed into ninety seconds: the load rises and falls with the time of
# day, consumers come and go, and a group pauses now and then. Run it for hours to
# find leaks, drift and crashes that take hours to show.
#
#   rmqbench run soak.yaml                    two days of 45 seconds
#   rmqbench run soak.yaml --set scale=40     an hour: two days of half an hour
#   rmqbench run soak.yaml --set scale=960    a day: two days of twelve hours
#
# What to look at: the memory of the nodes and of the generator must not grow, and
# latency must be the same on the second evening as on the first.

description: "two days in ninety seconds: the load follows the clock, members come and go"

topics:
  events: {queues: 8}

producers:
  app:
    count: 4
    size: {distribution: empirical, values: {256B: 50%, 1KiB: 40%, 8KiB: 10%}}
    content: {kind: compressible, ratio: 40%}
    keys: {kind: zipf, count: 100000}

consumers:
  service:
    members: 3
    processing: {distribution: exponential, mean: 300us, max: 20ms}
    churn: {every: 30s, for: 3s}
  slow:
    members: 2
    slow: {members: 1, factor: 3}
    processing: 200us
    pause: {every: 40s, for: 2s}

phases:
  warm-up: {duration: 5s, arrivals: 100/s}
  days:
    duration: 90s
    arrivals: {sine: {low: 100/s, high: 1000/s, day: 45s, peakAt: 20h}, process: poisson}
  drain: {duration: 45s}

thresholds:
  - lost == 0
  - duplicated == 0
  - corrupt == 0
  - send.errorRate <= 0.1%
  - days.send.p99 <= 500ms per 10s

limits: {lateness: 20ms}
