# Latency and cost at a rate that every system carries with CPU time to spare.
extends: clients.yaml
description: 2,000 messages a second at random intervals
phases:
  warm-up:
    duration: 5s
    arrivals:
      a: {rate: 500/s, process: poisson}
      b: {rate: 500/s, process: poisson}
      c: {rate: 500/s, process: poisson}
      d: {rate: 500/s, process: poisson}
  steady:
    duration: ${length}
    arrivals:
      a: {rate: 500/s, process: poisson}
      b: {rate: 500/s, process: poisson}
      c: {rate: 500/s, process: poisson}
      d: {rate: 500/s, process: poisson}
  drain: {duration: 30s}
limits: {lateness: 20ms}
