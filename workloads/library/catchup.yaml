# A slave is down for a minute and a half while producers write 32 MB a second.
# How long does it take to catch up, and do producers notice? For clusters with
# slaves:
#
#   rmqbench run catchup.yaml --profile go-2m-2s-async --driver wire
#   rmqbench compare catchup.yaml --profiles go-controller,java-controller --driver wire --repeat 4
#   rmqbench run catchup.yaml --profile go-controller --driver wire --set rate=4000/s                 5 GiB behind; needs 20 GB of disk
#   rmqbench run catchup.yaml --profile go-controller --driver wire --set away=1h --set rate=100/s    down for an hour
#
# What to look at: "Nodes" in the report shows how much the slave copied and how
# long it took, with a plot. Compare the send rate and p99 of the phases "before"
# and "back": the difference is what catching up costs producers.
name: catchup
description: "a slave is away and comes back: how long does it take to catch up, and what does that cost producers?"
vars: {rate: 2000/s, away: 85s}
topics: {orders: {queues: 8}}
producers:
  shop: {topic: orders, count: 4, size: 16KiB, maxInFlight: 1024}
phases:
  warm-up: {duration: 10s, arrivals: "${rate}"}
  before: {duration: 15s, arrivals: "${rate}"}
  away:
    duration: ${away}
    arrivals: ${rate}
    events:
      - {at: 0s, fault: {kill: slave of broker-a, for: "${away}"}}
  back: {duration: 40s, arrivals: "${rate}"}
limits: {lateness: 100ms}
