# The flash sale on an overloaded broker, which also freezes twice during the rush.
# Which messages does it reject, for what reason, and does it lose any that it
# acknowledged?
#
#   rmqbench run flashsale-pressure.yaml
#   rmqbench run flashsale-pressure.yaml --set intensity=2        twice the customers
#   rmqbench run flashsale-pressure.yaml --profile java-single    the same on Apache RocketMQ
#
# What to look at: "Rejections" in the report lists each reason, the broker setting
# that governs it, and what helps. The timeline shows when the broker began to
# reject messages and when it stopped. Latency counts from the time at which each
# message should have been sent, so it includes the wait while the broker was frozen.

extends: flashsale.yaml
description: "the flash sale on an overloaded broker: what does it reject, and is anything lost?"

broker:
  sendMessageThreadPoolNums: 1            # one thread stores messages
  sendThreadPoolQueueCapacity: 200        # this many sends may wait for it
  waitTimeMillsInSendQueue: 5             # for at most 5 ms
  flushDiskType: SYNC_FLUSH               # each send waits for the disk

producers:
  shop:
    timeout: 1s
    size: {distribution: lognormal, median: 8KiB, sigma: 0.6, min: 512B, max: 64KiB}   # orders with pictures

consumers:
  orders-analytics:
    processing: 5ms                       # too slow: it falls behind, and its messages have to be read from disk

phases:
  rush:
    events:
      - {at: 4s, fault: {freeze: broker-a, for: 500ms}}
      - {at: 12s, fault: {freeze: broker-a, for: 2s}}    # longer than the shop's timeout

thresholds:                               # only what must hold under any load
  - lost == 0
  - duplicated == 0
  - corrupt == 0
  - {threshold: send.errorRate < 100%, replacesDefault: true}   # rejections are expected
  - rush.send.rate >= 100/s
