# Requests and replies through the broker: how long does it take until the reply is there?
#
#   rmqbench run request.yaml
#
# What to look at: "Requests and replies" shows the time from when a request should
# have been sent until its reply arrived. That includes two messages and the work of
# the consumer.

description: "request and reply through the broker: how long does a call take?"

topics:
  quotes: {queues: 8}

producers:
  shop: {request: true, timeout: 3s, size: 256B, maxInFlight: 256}

consumers:
  pricing: {members: 2, processing: 500us, reply: 512B}

phases:
  warm-up: {duration: 5s, arrivals: 20/s}
  calm: {duration: 20s, arrivals: 50/s}
  rush: {duration: 20s, arrivals: {rate: 200/s, process: poisson}}
  drain: {duration: 20s}

thresholds:
  - lost == 0
  - send.errorRate <= 0.1%
  - rush.reply.p99 <= 500ms

limits: {lateness: 20ms}
