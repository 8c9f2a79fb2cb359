# Six kinds of fault are injected at random moments, one about every 25 s, while orders
# are sent and consumed. Does the cluster keep every message that it acknowledged?
# For clusters with an elected master:
#
#   rmqbench run chaos.yaml --profile go-controller --driver wire
#   rmqbench run chaos.yaml --profile go-controller --driver wire --set length=43m --set seed=7    a hundred faults, at other moments
#   rmqbench run chaos.yaml --profile java-controller --driver wire --set scale=4                  more time between faults
#
# What to look at: "lost" has to be 0. "Faults" in the report lists every message
# that was acknowledged and is in no queue any more. The seed alone decides when
# faults occur, so the same seed repeats a run that went wrong.
name: chaos
description: "kills, stops, freezes and partitions at random moments: is every acknowledged message still there?"
vars: {rate: 200/s, length: 151s}
topics: {orders: {queues: 8}}
producers:
  shop: {topic: orders, count: 2, size: 512B}
consumers:
  fulfilment: {members: 2}
phases:
  warm-up: {duration: 8s, arrivals: "${rate}"}
  faults:
    duration: ${length}
    arrivals: ${rate}
    events:
      - {at: {distribution: uniform, from: 1s, to: 7s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {kill: master of broker-a, for: 5s}}
      - {at: {distribution: uniform, from: 26s, to: 32s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {partition: master of broker-a, for: 13s}}
      - {at: {distribution: uniform, from: 51s, to: 57s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {stop: master of broker-a, for: 5s}}
      - {at: {distribution: uniform, from: 76s, to: 82s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {freeze: master of broker-a, for: 13s}}
      - {at: {distribution: uniform, from: 101s, to: 107s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {partition: master of broker-a, from: controller leader, way: out, for: 13s}}
      - {at: {distribution: uniform, from: 126s, to: 132s}, every: {distribution: uniform, from: 149s, to: 151s}, fault: {kill: controller leader, for: 5s}}
  drain: {duration: 30s}
thresholds:       # sends are expected to fail around the faults, which the default check allows
  - lost == 0
limits: {lateness: 200ms}
