# The highest throughput with batches. A producer has only one batch in flight, so no client can merge two.
extends: clients.yaml
description: each producer has one batch of 64 messages in flight
producers: {a: {batch: 64}, b: {batch: 64}, c: {batch: 64}, d: {batch: 64}}
consumers: {a: {pullBatch: 1024}, b: {pullBatch: 1024}, c: {pullBatch: 1024}, d: {pullBatch: 1024}}
phases:
  warm-up:
    duration: 5s
    arrivals: {a: {closedLoop: 1}, b: {closedLoop: 1}, c: {closedLoop: 1}, d: {closedLoop: 1}}
  steady:
    duration: ${length}
    arrivals: {a: {closedLoop: 1}, b: {closedLoop: 1}, c: {closedLoop: 1}, d: {closedLoop: 1}}
  drain: {duration: 2m}
limits: {lateness: 100ms}     # a closed loop has no schedule, so this limits only the pauses of the generator
