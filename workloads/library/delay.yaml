# Delayed messages, in both ways that RocketMQ has: by fixed delay level, and by
# timer at a chosen time.
#
#   rmqbench run delay.yaml
#   rmqbench run delay.yaml --set scale=60
#   rmqbench run delay.yaml --set 'producers.reminders.delay={after: {distribution: uniform, from: 1s, to: 45s}}'
#
# What to look at: "Precision of delayed messages" shows how late messages came
# after their due time, by phase and percentile. None may come early. A broker
# checks its delay levels and its timer wheel in steps (timerPrecisionMs), which
# shows as a plateau. A tail beyond a second or two means that the timer cannot
# keep up.

description: "delayed messages by level and by timer: how punctual is the broker?"

topics:
  later: {queues: 8}
  timed: {queues: 8}

producers:
  timeouts: {topic: later, delay: {level: 2}}                # five seconds
  reminders:
    topic: timed
    delay: {after: {distribution: uniform, from: 2s, to: 15s}}

consumers:
  orders: {topic: later}
  calendar: {topic: timed}

phases:
  warm-up: {duration: 3s, arrivals: {timeouts: 50/s, reminders: 50/s}}
  calm: {duration: 20s, arrivals: {timeouts: 100/s, reminders: 100/s}}
  rush: {duration: 20s, arrivals: {timeouts: 500/s, reminders: 500/s}}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - duplicated == 0
  - early == 0
  - calm.delivery.p99 <= 2s
  - rush.delivery.p99 <= 3s

limits: {lateness: 20ms}
