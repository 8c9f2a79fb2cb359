# All brokers lose power at once, while orders are sent and consumed. Whatever they
# have not synced is gone. Are acknowledged messages among it? Needs Linux and root.
#
#   rmqbench run power-cut.yaml --driver wire                           ASYNC_FLUSH loses some
#   rmqbench run power-cut.yaml --driver wire --set durability=fsync    SYNC_FLUSH must lose none
#   rmqbench run power-cut.yaml --driver wire --profile go-controller   does a replica help?
#   rmqbench run power-cut.yaml --driver wire --profile java-single --set recovery=60s
#
# A flipped bit in the master's commit log instead, which needs no privileges:
#   rmqbench run power-cut.yaml --driver wire --set 'phases.fault.events.0.fault={corrupt: any master}'
#
# What to look at: the group "audit" starts after the fault and reads from the first
# message, so "lost" and "corrupt" show what the brokers still have. "disappeared"
# counts messages that "fulfilment" had already received, and that are gone. The run is
# expected to FAIL wherever the brokers acknowledge messages before they sync them.
name: power-cut
description: "all brokers lose power at once: which acknowledged messages are gone?"
vars: {rate: 200/s, recovery: 15s}
topics: {orders: {queues: 4}}
producers:
  shop: {topic: orders, size: 512B}
consumers:
  fulfilment: {members: 1}
  audit: {members: 1}
phases:
  before: {duration: 5s, arrivals: "${rate}", members: {audit: 0}}
  fault:
    duration: ${recovery}
    arrivals: ${rate}
    events:
      - {at: 1s, fault: {power-cut: all brokers, for: 1s}}
  after: {duration: 5s, arrivals: "${rate}", members: {audit: 1}}
  drain: {duration: 30s}
thresholds:
  - lost == 0
  - corrupt == 0
  - disappeared == 0
limits: {lateness: 200ms}
