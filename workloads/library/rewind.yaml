# Three consumer groups are rewound: one to a time while its consumers run, one to
# an offset while its consumers are stopped, one to the first message while they run.
#
#   rmqbench run rewind.yaml
#   rmqbench run rewind.yaml --driver wire     the client-go client sleeps ten seconds before it goes back
#   rmqbench run rewind.yaml --set scale=60    more history
#
# What to look at: "Events" shows for each rewind how many queues were set to exactly
# the right offset, how many messages had to be delivered again, how many were, and
# how long it took until the first one came. These messages count as "replayed". A
# message that came twice for no reason is "duplicated"; one that should have come
# again and did not is "not replayed". Both have to be 0.

description: "groups are rewound by time and by offset, online and offline: does each get all of its history again, and nothing else?"

topics:
  payments: {queues: 8}

producers:
  checkout:
    count: 2
    size: {distribution: uniform, from: 256B, to: 1KiB}
    keys: {kind: uniform, count: 10000}

consumers:
  ledger: {members: 2}        # back by time, online
  audit: {members: 2}         # back to an offset, offline
  fraud: {members: 2}         # back to the first message, online

phases:
  warm-up: {duration: 3s, arrivals: 100/s}
  history: {duration: 20s, arrivals: 500/s}
  by-time:
    duration: 30s
    arrivals: 500/s
    events:
      - {at: 2s, rewind: {group: ledger, back: 10s}}
  by-offset:
    duration: 30s
    arrivals: 500/s
    members: {audit: 0}
    events:
      - {at: 5s, rewind: {group: audit, offset: 100}}
      - {at: 8s, members: {audit: 2}}
      - {at: 8s, rewind: {group: fraud, to: first}}
  drain: {duration: 60s}

thresholds:
  - lost == 0
  - duplicated == 0
  - notReplayed == 0
  - replayed >= 1
  - history.send.p99 <= 200ms

limits: {lateness: 20ms}
