# The highest throughput with one message in each request.
extends: clients.yaml
description: each producer has 64 single messages in flight
phases:
  warm-up:
    duration: 5s
    arrivals: {a: {closedLoop: 64}, b: {closedLoop: 64}, c: {closedLoop: 64}, d: {closedLoop: 64}}
  steady:
    duration: ${length}
    arrivals: {a: {closedLoop: 64}, b: {closedLoop: 64}, c: {closedLoop: 64}, d: {closedLoop: 64}}
  drain: {duration: 2m}
limits: {lateness: 100ms}     # a closed loop has no schedule, so this limits only the pauses of the generator
