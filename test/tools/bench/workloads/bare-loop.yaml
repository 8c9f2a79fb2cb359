# What BareLoop.java does, for the driver client-java. Nobody consumes the topic of the producer `alone`. The benchmark sets
# the variables, and reads the phases paced, sending and consuming.
vars: {threads: 32, rate: 1000/s, lead: 1s, length: 4s}
topics: {alone: {queues: 8}, consumed: {queues: 8}}
producers:
  alone: {topic: alone, size: 1KiB}
  consumed: {topic: consumed, size: 1KiB}
consumers:
  consumer: {topic: consumed}
phases:
  warm-up: {duration: 8s, arrivals: {alone: {closedLoop: 16}, consumed: {closedLoop: 16}}}
  before-paced: {duration: 3s, arrivals: {alone: "${rate}"}}      # the consumer catches up meanwhile
  paced: {duration: "${length}", arrivals: {alone: "${rate}"}}
  before-sending: {duration: "${lead}", arrivals: {alone: {closedLoop: "${threads}"}}}
  sending: {duration: "${length}", arrivals: {alone: {closedLoop: "${threads}"}}}
  before-consuming: {duration: "${lead}", arrivals: {consumed: {closedLoop: "${threads}"}}}
  consuming: {duration: "${length}", arrivals: {consumed: {closedLoop: "${threads}"}}}
  drain: {duration: 1m}
limits: {lateness: 1s}        # the loop's pauses count against the loop, so the generator's count against the driver
