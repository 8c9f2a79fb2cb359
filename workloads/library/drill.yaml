# A steady load for a failover drill. While it runs, stop a master, restart the brokers
# one by one, or break the cluster in any other way. Press Ctrl-C when you are done: the
# load ends, the consumers drain, and the run gets its verdict.
#
#   rmqbench run drill.yaml --namesrv HOST:9876
#   rmqbench run drill.yaml --namesrv HOST:9876 --set rate=1000/s --set length=1h
#
# What to look at: "Outages" lists each outage with its broker, start and length, and
# the acknowledged messages that were missing afterwards. "Events" has the changes of
# master. The official clients fetch routes only every 30 s, which their outages include.
# The drill therefore starts its clients spread over 30 s, and reports the shortest,
# median and longest gap among them. --driver client-java shows what a Java application
# gets, and --driver wire how long the cluster itself needs.
#
# To set a limit: --set 'thresholds.1=outage.max <= 30s'
description: "a steady load while you break the cluster: how long is each outage, and what is lost?"
drill: true
vars: {rate: 200/s, length: 10m, clients: 15}
topics: {rmqbench: {queues: "${clients}"}}
producers:
  producer: {count: "${clients}", size: 512B}
consumers:
  consumer: {members: "${clients}"}
phases:
  load: {duration: "${length}", arrivals: "${rate}"}
  drain: {duration: 2m}       # ends as soon as the consumers have caught up
thresholds:
  - lost == 0
limits: {lateness: 50ms}
