# The consumers are stopped for 40 seconds while messages pile up. Then they
# restart and drain the backlog, while producers keep sending.
#
#   rmqbench run backlog.yaml --driver wire
#   rmqbench run backlog.yaml --driver wire --set pile=20000/s                   800,000 messages
#   rmqbench run backlog.yaml --driver wire --set pile=20000/s --set scale=60    48 million; needs 60 GiB of disk
#   rmqbench run backlog.yaml --set size=8KiB                                    larger messages
#
# What to look at: "Catching up" shows the size of the backlog, how long the
# consumers took to drain it, and at what rate. Compare the phases "fresh" and
# "catch-up": the difference is what catching up costs new messages. The lag falls
# in a straight line when the consumers are the limit, in a curve when the disk is.

description: "consumers away, a backlog piles up, and is drained while production goes on"

vars:
  pile: 5000/s                # arrivals while nobody reads
  fresh: 500/s                # arrivals before and during the drain
  size: 1KiB
  members: 4

topics:
  events: {queues: 16}

producers:
  app:
    count: 4
    maxInFlight: 2048
    size: ${size}
    content: {kind: compressible, ratio: 50%}
    keys: {kind: uniform, count: 100000}

consumers:
  indexer:
    members: ${members}
    threads: 16

phases:
  warm-up: {duration: 3s, arrivals: "${fresh}"}
  fresh: {duration: 10s, arrivals: "${fresh}"}              # an ordinary day, to compare with
  pile-up:                                                   # nobody reads
    duration: 40s
    arrivals: "${pile}"
    members: {indexer: 0}
  catch-up:                                                  # everybody reads, and production continues
    duration: 45s
    arrivals: "${fresh}"
    members: {indexer: "${members}"}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - duplicated == 0
  - corrupt == 0
  - catch-up.catchUp <= 24h     # within its phase, however long scale makes that
  - catch-up.send.p99 <= 500ms
  - fresh.receive.p99 <= 500ms

limits: {lateness: 50ms}
