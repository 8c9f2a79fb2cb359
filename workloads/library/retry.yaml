# Consumers fail on some messages once, on others always. The broker has to deliver
# those again, and to move them to the dead letter queue after the last attempt.
#
#   rmqbench run retry.yaml
#   rmqbench run retry.yaml --set scale=60
#   rmqbench run retry.yaml --set consumers.billing.fail=30%
#
# What to look at: "retried" counts deliveries that followed a failed one. "dead"
# counts messages in the dead letter queue: exactly those that always fail. No other
# message may be lost or delivered twice.

description: "consumers that fail: retries, and the dead letter queue"

broker:
  messageDelayLevel: "1s 1s 1s 1s 2s 2s 3s 3s 5s 5s 5s 5s 5s 5s 5s 5s 5s 5s"   # seconds instead of hours

topics:
  invoices: {queues: 8}

producers:
  billing:
    count: 2
    size: 512B
    keys: {kind: uniform, count: 10000}

consumers:
  billing:                    # a flaky backend: 5% fail once
    members: 2
    fail: {share: 5%, attempts: 1}
  archive:                    # a broken format: 1% never succeeds
    members: 2
    fail: {share: 1%, attempts: always}
    maxReconsume: 3

phases:
  warm-up: {duration: 3s, arrivals: 50/s}
  calm: {duration: 20s, arrivals: 100/s}
  rush: {duration: 30s, arrivals: {rate: 300/s, process: poisson}}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - duplicated == 0
  - retried >= 1
  - dead >= 1
  - send.errorRate <= 0.1%

limits: {lateness: 20ms}
