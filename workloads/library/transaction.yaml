# Transactions: most are committed, some are rolled back, and some are left open, so
# that the broker has to check their outcome with the producer.
#
#   rmqbench run transaction.yaml
#   rmqbench run transaction.yaml --set scale=60
#   rmqbench run transaction.yaml --set 'producers.payments.transaction={commit: 50%, rollback: 50%}'
#
# What to look at: "visible" counts messages that were delivered although they were
# rolled back. It has to be 0, and so has "lost". The slowest messages end to end are
# those that the broker checked: it waits for transactionTimeOut first, and then
# checks every transactionCheckInterval. They are about 6% of all, so p99 measures
# these two timers. With a share near 1%, it would jump between milliseconds and seconds.

description: "transactions: committed, rolled back, and those that the broker has to check"

broker:
  transactionTimeOut: 3000
  transactionCheckInterval: 3000
  transactionOpBatchInterval: 500         # has to be well below transactionTimeOut

topics:
  payments: {queues: 8}

producers:
  payments:
    count: 2
    size: {distribution: uniform, from: 256B, to: 1KiB}
    keys: {kind: sequential, prefix: pay-}
    transaction: {commit: 82%, rollback: 8%, unknown: 10%, check: {commit: 50%, rollback: 50%}}

consumers:
  accounting: {members: 2}

phases:
  warm-up: {duration: 3s, arrivals: 50/s}
  calm: {duration: 20s, arrivals: 100/s}
  rush: {duration: 30s, arrivals: {rate: 300/s, process: poisson}}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - visible == 0
  - duplicated == 0
  - send.errorRate <= 0.1%
  - rush.send.p99 <= 300ms

limits: {lateness: 20ms}
