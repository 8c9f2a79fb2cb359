# One steady rate: can the load generator keep its schedule on this machine? The
# report shows how late it sent; with a p99 above 1 ms the run counts as invalid.
#
#   rmqbench run steady.yaml --driver wire

description: "20,000 messages a second of 1 KiB: can the generator keep its schedule?"

producers:
  generator:
    count: 4
    maxInFlight: 4096
    size: 1KiB

phases:
  warm-up: {duration: 5s, arrivals: 20000/s}
  steady: {duration: 20s, arrivals: 20000/s}

thresholds:
  - send.errorRate <= 0.1%

limits: {lateness: 1ms}
