# One kill of the master under a light load. The seed decides the time of the kill, so that it falls anywhere in the cycles of
# heartbeats and registrations. The node stays down during the recovery, so that its restart takes no CPU time from the others.
extends: clients.yaml
description: 200 messages a second, and one kill -9 of the master
phases:
  warm-up:
    duration: 5s
    arrivals: {a: 50/s, b: 50/s, c: 50/s, d: 50/s}
  steady:
    duration: ${length}
    arrivals: {a: 50/s, b: 50/s, c: 50/s, d: 50/s}
    events:
      - {at: {distribution: uniform, from: 0s, to: "${length}"}, fault: {kill: master of broker-a, for: 35s}}
  recovery:
    duration: 35s
    arrivals: {a: 50/s, b: 50/s, c: 50/s, d: 50/s}
  drain: {duration: 1m}
limits: {lateness: 100ms}
