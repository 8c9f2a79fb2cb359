# The master of a broker is killed, then stopped, then frozen, while orders are sent
# and consumed. How long is the service down, is anything lost, and what takes up the
# time? For clusters with an elected master:
#
#   rmqbench run failover.yaml --profile go-controller
#   rmqbench run failover.yaml --profile go-controller --driver client-java
#
# What to look at: "Faults" in the report. It has two kinds of gap. One is the
# cluster's own: a new producer and a new consumer, which fetch the route and
# connect each time, find no broker that serves them. The other is what the clients of the
# load see. They have to notice the new master first. Apache's clients fetch the route
# every 30 s, so their outage depends on when they last did. The run therefore starts
# its 15 producers and 15 consumers 2 s apart, and reports the shortest, the median
# and the longest outage among them. The wire driver notices a new master within
# milliseconds, which no application does. The plot of each fault shows the steps of the
# recovery. The ledger lists messages that were acknowledged and are gone.
#
# How long a gap may last depends on the cluster's settings, so set the limits yourself.
# kill.client is the outage of the producer that waited longest:
#   --set 'thresholds.1=kill.server <= 5s' --set 'thresholds.2=kill.client <= 35s'
#
# More faults, other faults, another victim:
#   --set length=23m                               ten of each kind
#   --set stop=63s --set freeze=127s --set round=190s --set length=190s
#                                                  more time between faults: Java's replicas need it to be in sync again
#   --set 'phases.faults.events.0.fault={partition: master of broker-a, for: 12s}'
#   --set clients=30                               more producers, consumers and queues, for a longer route poll
#   --set victim='controller leader'               also: any slave, master of broker-a
# Compare Go and Java, interleaved, with twelve faults of each kind. This takes some hours; when
# interrupted, the same command resumes where it stopped:
#   rmqbench compare failover.yaml --profiles go-controller,java-controller --driver client-go,wire --repeat 4 --out failover --resume \
#     --set stop=63s --set freeze=127s --set round=190s --set length=570s
name: failover
description: "the master is killed, stopped and frozen under load: who has to wait, how long, and why?"
vars: {rate: 200/s, clients: 15, victim: master of broker-a, length: 138s, stop: 43s, freeze: 85s, round: 138s}
topics: {orders: {queues: "${clients}"}}
producers:
  shop: {topic: orders, count: "${clients}", size: 512B}
consumers:
  fulfilment: {members: "${clients}"}
phases:
  warm-up: {duration: 8s, arrivals: "${rate}"}
  faults:
    duration: ${length}
    arrivals: ${rate}
    events:
      - {at: 1s, every: "${round}", fault: {kill: "${victim}", for: 10s}}
      - {at: "${stop}", every: "${round}", fault: {stop: "${victim}", for: 10s}}
      - {at: "${freeze}", every: "${round}", fault: {freeze: "${victim}", for: 20s}}
  drain: {duration: 30s}
thresholds:       # sends are expected to fail around the faults, which the default check allows
  - lost == 0
limits: {lateness: 50ms}
