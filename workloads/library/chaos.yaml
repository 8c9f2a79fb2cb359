# The general test of correctness. Every kind of message and consumer runs at once, while the run restarts,
# kills and freezes nodes, cuts their network and their power, fills their disks, and crashes consumers.
#
#   rmqbench run chaos.yaml --driver wire
#   rmqbench run chaos.yaml --driver wire --profile go-controller --set seed=7 --set rounds=5
#   rmqbench run chaos.yaml --driver wire --profile production.yaml --set java.version=5.5.1
#
# The run leaves out what the cluster, the driver or the machine does not support, and says so. Each fault waits
# until the cluster has recovered from the previous one. The seed decides their times, their nodes, and the order
# of the crashes.
#
# The workload sets no broker setting of its own, and fails only for what your settings promise. A loss that they
# permit, as ASYNC_FLUSH does in a power cut, is reported as their price.
name: chaos
description: "all kinds of message and consumer through all kinds of fault: does the cluster keep its promises?"
skipUnsupported: true
faultProbes: false            # failover.yaml measures how long a recovery takes
vars: {rounds: 1}

topics:
  orders: {queues: 4}
  logs: {queues: 2}
  documents: {queues: 2}
  statuses: {queues: 4}
  timeouts: {queues: 2}
  reminders: {queues: 2}
  payments: {queues: 2}
  tasks: {queues: 4}
  tickets: {queues: 2}
  quotes: {queues: 1}

producers:
  plain:
    topic: orders
    size: {distribution: uniform, from: 64B, to: 2KiB}
    keys: sequential
    tags: {created: 70%, paid: 29%, refunded: 1%}
    properties: {amount: {distribution: uniform, from: 1, to: 1000}}
  batched: {topic: logs, size: 256B, batch: 5, tags: [info, error]}
  compressed: {topic: documents, size: 8KiB, content: {kind: compressible, ratio: 20%}, compression: zlib}
  ordered: {topic: statuses, size: 256B, ordered: true, keys: {kind: uniform, count: 40}}
  delayed: {topic: timeouts, size: 256B, delay: {level: 2}}
  timed: {topic: reminders, size: 256B, delay: {after: {distribution: uniform, from: 1s, to: 20s}}}
  transactional:
    topic: payments
    size: 256B
    transaction: {commit: 70%, rollback: 10%, unknown: 20%, check: {commit: 50%, rollback: 50%}}
  queued: {topic: tasks, size: 256B}
  prioritized: {topic: tickets, size: 256B, priority: {0: 80%, 1: 20%}}
  oneWay: {topic: logs, size: 256B, oneWay: true, tags: info}
  requests: {topic: quotes, size: 256B, request: true}

consumers:
  push: {topic: orders, members: 2, processing: 20ms, fail: {share: 5%, attempts: 1}}
  poisoned: {topic: orders, fail: {share: 1%, attempts: always}, maxReconsume: 1}
  tagFilter: {topic: orders, tags: [refunded]}
  sqlFilter: {topic: orders, sql: "amount > 500"}
  broadcast: {topic: orders, broadcast: true, members: 2}
  backlog: {topic: orders, members: 0}
  pull: {topic: logs, mode: pull}
  errors: {topic: logs, tags: [error]}
  archive: {topic: documents}
  orderly: {topic: statuses, mode: orderly, members: 2, fail: {share: 1%, attempts: always}, maxReconsume: 1}
  expiry: {topic: timeouts}
  calendar: {topic: reminders}
  accounting: {topic: payments}
  support: {topic: tickets, invisible: 20s}
  replier: {topic: quotes, reply: 128B}
  pop:
    topic: tasks
    mode: pop
    members: 2
    invisible: 20s
    processing: {distribution: empirical, values: {50ms: 98%, 12s: 2%}}
    fail: {share: 5%, attempts: 1}

phases:
  # The disk comes last, because a Java broker first looks at its disk a minute after its start, and then every 10 s.
  interruptions:
    arrivals:
      {plain: 30/s, batched: 10/s, compressed: 1/s, ordered: 10/s, delayed: 40/s, timed: 10/s, transactional: 10/s,
       queued: 20/s, prioritized: 2/s, oneWay: 1/s, requests: 1/s}
    sequence:
      - {after: 10s, crash: {group: orderly, for: 3s}}
      - {after: 1s, rewind: {group: pull, back: 5s}}
      - {after: 5s, crash: {group: pop, members: 2, for: 3s}}
      - {after: {distribution: uniform, from: 3s, to: 8s}, fault: {slowDisk: any master, by: 200ms, for: 5s}}
      - {after: {distribution: uniform, from: 3s, to: 8s}, fault: {freeze: any master, for: 12s}}
      - {after: {distribution: uniform, from: 3s, to: 8s}, fault: {fullDisk: any master, share: 95%, for: 25s}}
  crashes:
    arrivals:
      {plain: 30/s, batched: 10/s, compressed: 1/s, ordered: 10/s, delayed: 40/s, timed: 10/s, transactional: 10/s,
       queued: 20/s, prioritized: 2/s, oneWay: 1/s, requests: 1/s}
    order: random
    sequence:
      - {after: {distribution: uniform, from: 8s, to: 16s}, times: "${rounds}", fault: {restart: any master}}
      - {after: {distribution: uniform, from: 8s, to: 16s}, times: "${rounds}", fault: {kill: any master, for: 2s}}
      - {after: {distribution: uniform, from: 8s, to: 16s}, times: "${rounds}", fault: {power-cut: all brokers, for: 1s}}
      - {after: 5s, times: "${rounds}", fault: {partition: any master, for: 12s}}
      - {after: 5s, times: "${rounds}", fault: {kill: any slave, for: 2s}}
      - {after: 5s, times: "${rounds}", fault: {kill: controller leader, for: 2s}}
      - {after: 2s, times: "${rounds}", crash: {group: push, for: 3s}}
  recovery:
    duration: 15s
    members: {backlog: 1}
    arrivals:
      {plain: 30/s, batched: 10/s, compressed: 1/s, ordered: 10/s, delayed: 40/s, timed: 10/s, transactional: 10/s,
       queued: 20/s, prioritized: 2/s, oneWay: 1/s, requests: 1/s}
  drain: {duration: 150s}

thresholds:
  - {threshold: send.errorRate < 100%, replacesDefault: true}     # no setting promises that a send succeeds
  - duplicated == 0
  - outOfOrderInQueue == 0
  - outage.consumers.max <= 10m       # fails for a queue that stalls for good, and not for a node that starts slowly
limits: {lateness: 5s}
