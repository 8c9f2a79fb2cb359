# A steady load for a failover drill. While it runs, stop a master, restart the brokers
# one by one, or break the cluster in any other way. Press Ctrl-C when you are done: the
# load ends, the consumers drain, and the run gets its verdict.
#
#   rmqbench run drill.yaml --namesrv HOST:9876
#   rmqbench run drill.yaml --namesrv HOST:9876 --set rate=1000/s --set length=1h
#
# What to look at: "Outages" lists each outage with its broker, start and length, and
# the acknowledged messages that were missing afterwards. "Events" has the changes of
# master. The official client fetches routes only every 30 s, which its outages include,
# so one outage may be anything up to 30 s longer than the cluster's own. failover.yaml
# measures that range, and --driver wire shows how long the cluster itself needs.
#
# To set a limit: --set 'thresholds.1=outage.max <= 30s'
description: "a steady load while you break the cluster: how long is each outage, and what is lost?"
drill: true
vars: {rate: 200/s, length: 10m}
topics: {rmqbench: {queues: 8}}
producers:
  producer: {size: 512B}
consumers:
  consumer: {}
phases:
  load: {duration: "${length}", arrivals: "${rate}"}
  drain: {duration: 2m}       # ends as soon as the consumer has caught up
thresholds:
  - lost == 0
limits: {lateness: 50ms}
