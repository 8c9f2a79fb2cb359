# One kill of the master under a light load. The seed decides the time of the kill, so that it falls anywhere in the cycles of
# heartbeats and registrations. The node starts again only after the load has ended, so that its restart takes no CPU time
# from the others.
extends: clients.yaml
description: 100 messages a second, and one kill -9 of the master
faultProbes: false            # they would add several hundred requests a second to this load
phases:
  warm-up:
    duration: 5s
    arrivals: {a: 25/s, b: 25/s, c: 25/s, d: 25/s}
  steady:
    duration: ${length}
    arrivals: {a: 25/s, b: 25/s, c: 25/s, d: 25/s}
    events:
      - {at: {distribution: uniform, from: 0s, to: "${length}"}, fault: {kill: master of broker-a, for: 40s}}
  recovery:
    duration: 10s
    arrivals: {a: 25/s, b: 25/s, c: 25/s, d: 25/s}
  drain: {duration: 1m}
limits: {lateness: 100ms}
