# POP consumers: the broker assigns messages, and consumers own no queues. So a
# slow consumer delays no others, and when one dies, its messages go to the
# others as soon as their invisible time is over.
#
#   rmqbench run pop.yaml --driver wire
#
# What to look at: the end-to-end latency, although one consumer is ten times as
# slow as the others. In push mode its queues would fall behind; here none do.

description: "POP consumers: one slow member holds up nobody"

topics:
  tasks: {queues: 4}

producers:
  scheduler: {size: 512B}

consumers:
  workers:
    mode: pop
    members: 4
    threads: 4
    processing: 2ms
    slow: {members: 1, factor: 10}
    invisible: 30s

phases:
  warm-up: {duration: 10s, arrivals: 50/s}
  calm: {duration: 20s, arrivals: 100/s}
  rush: {duration: 20s, arrivals: {rate: 300/s, process: poisson}}
  drain: {duration: 45s}

thresholds:
  - lost == 0
  - duplicated == 0
  - rush.receive.p99 <= 2s

limits: {lateness: 20ms}
