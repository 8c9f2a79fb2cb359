# Rehearses an upgrade and its rollback. The nodes are restarted one at a time on the same stores, which hold a
# backlog, delayed messages, open transactions and retries that the other version has written.
#
#   rmqbench run upgrade.yaml --driver wire --profile java-2m-2s-sync --set java.version=4.9.7 --set to=5.5.1
#   rmqbench run upgrade.yaml --driver wire --profile production.yaml --set to=5.5.1      with your broker.conf
#   rmqbench run upgrade.yaml --driver wire --profile java-single --set to=refbroker      from Java to Go and back
#   rmqbench run upgrade.yaml --driver wire                                               two restarts without a change
#
# The run lasts as long as its steps need. It leaves out what either version does not support, and says so.
# Every node shuts down cleanly, so no setting excuses a lost message, or one that is stored twice.
name: upgrade
description: "a rolling upgrade and its rollback, with a backlog, delays, transactions and retries in the stores"
skipUnsupported: true
faultProbes: false
vars: {to: ""}

topics:
  orders: {queues: 4}
  logs: {queues: 2}
  statuses: {queues: 4}
  timeouts: {queues: 2}
  reminders: {queues: 2}
  payments: {queues: 2}
  tasks: {queues: 2}

producers:
  plain: {topic: orders, size: 512B, keys: sequential, tags: {created: 70%, paid: 30%}, properties: {region: [cn, us]}}
  batched: {topic: logs, size: 256B, batch: 5, tags: [info, error]}
  ordered: {topic: statuses, size: 256B, ordered: true, keys: {kind: uniform, count: 40}}
  delayed: {topic: timeouts, size: 256B, delay: {level: 2}}
  longDelayed: {topic: timeouts, size: 256B, delay: {level: 5}}
  timed: {topic: reminders, size: 256B, delay: {after: {distribution: uniform, from: 1s, to: 1m}}}
  transactional:
    topic: payments
    size: 256B
    transaction: {commit: 50%, rollback: 10%, unknown: 40%, check: {commit: 50%, rollback: 50%}}
  queued: {topic: tasks, size: 256B}

consumers:
  push: {topic: orders, members: 2, fail: {share: 5%, attempts: 2}}
  backlog: {topic: orders, tags: [paid]}
  pull: {topic: logs, mode: pull}
  orderly: {topic: statuses, mode: orderly}
  expiry: {topic: timeouts}
  calendar: {topic: reminders}
  accounting: {topic: payments}
  pop: {topic: tasks, mode: pop, invisible: 15s, fail: {share: 5%, attempts: 1}}

# The group "backlog" is away during each rolling restart, and then reads what the other version has stored.
phases:
  warmup:
    duration: 10s
    arrivals: {plain: 30/s, batched: 10/s, ordered: 10/s, delayed: 50/s, longDelayed: 5/s, timed: 10/s, transactional: 10/s, queued: 10/s}
  upgrade:
    members: {backlog: 0}
    arrivals: {plain: 30/s, batched: 10/s, ordered: 10/s, delayed: 50/s, longDelayed: 5/s, timed: 10/s, transactional: 10/s, queued: 10/s}
    sequence:
      - {after: {distribution: uniform, from: 10s, to: 20s}, rollingRestart: {version: "${to}"}}
      - {after: 5s, members: {backlog: 1}}
  rollback:
    arrivals: {plain: 30/s, batched: 10/s, ordered: 10/s, delayed: 50/s, longDelayed: 5/s, timed: 10/s, transactional: 10/s, queued: 10/s}
    sequence:
      - {after: 15s, members: {backlog: 0}}
      - {after: {distribution: uniform, from: 10s, to: 20s}, rollingRestart: {rollback: true}}
  after:
    duration: 15s
    members: {backlog: 1}
    arrivals: {plain: 30/s, batched: 10/s, ordered: 10/s, delayed: 50/s, timed: 10/s, transactional: 10/s, queued: 10/s}
  drain: {duration: 3m}

thresholds:
  - duplicated == 0
  - outOfOrderInQueue == 0
limits: {lateness: 5s}
