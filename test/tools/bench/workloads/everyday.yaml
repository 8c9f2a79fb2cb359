# Latency and cost at a rate that every system carries with CPU time to spare. At 2,000 messages a second,
# Java's broker and the generator together used 89% of two cores.
extends: clients.yaml
description: 1,000 messages a second at random intervals
phases:
  warm-up:
    duration: 5s
    arrivals:
      a: {rate: 250/s, process: poisson}
      b: {rate: 250/s, process: poisson}
      c: {rate: 250/s, process: poisson}
      d: {rate: 250/s, process: poisson}
  steady:
    duration: ${length}
    arrivals:
      a: {rate: 250/s, process: poisson}
      b: {rate: 250/s, process: poisson}
      c: {rate: 250/s, process: poisson}
      d: {rate: 250/s, process: poisson}
  drain: {duration: 30s}
limits: {lateness: 20ms}
