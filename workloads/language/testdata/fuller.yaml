scale: 2
broker: {flushDiskType: SYNC_FLUSH, maxMessageSize: 65536, slaveReadEnable: true}
topics: {orders: , logs: {count: 1000, queues: 4}, later: , bank: , quotes: }
producers:
  shop:
    topic: orders
    ordered: true
    keys: {kind: flow, steps: [created, paid], open: 50, prefix: order-}
    content: {kind: json, template: '{"step":"{{step}}"}'}
    properties:
      region: {cn: 70%, us: 30%}
      channel: app
      kind: [a, 1]
      amount: {distribution: uniform, from: 1, to: 1000}
  logger: {topic: logs, batch: 16, size: {distribution: empirical, values: {512B: 30%, 1KiB: 60%}}}
  timer: {topic: later, delay: {after: {distribution: empirical, values: [1s, 2s]}, share: 20%}}
  level: {topic: later, delay: {level: 3}}
  fixed: {topic: later, delay: 5s}
  sure: {topic: bank, transaction: true}
  bank: {topic: bank, transaction: {commit: 45%, rollback: 4%, unknown: 1%, check: {commit: 1, rollback: 3}}}
  asker: {topic: quotes, request: true}
consumers:
  orderly: {topic: orders, mode: orderly, tags: [paid], fail: 1%, members: 0}
  sql: {topic: orders, sql: "region = 'cn' AND (amount > 100)", from: last, pullBatch: 8, fail: {share: 10%, attempts: always}, maxReconsume: 3}
  all: {topic: logs, broadcast: true, pause: {every: 10s, for: 2s}}
  pop: {topic: later, mode: pop, invisible: 30s, members: 2, processing: 1ms, slow: {members: 2}}
  pull: {topic: bank, mode: pull, processing: 1ms, slow: {factor: 3}, churn: {every: 20s, for: 3s}}
  desk: {topic: quotes, reply: 128B, fail: {share: 5%, attempts: 2}}
phases:
  warm-up: {duration: 1s, arrivals: {shop: 100/s}}
  calm:
    duration: 20s
    arrivals:
      shop: {bursts: {rate: 10/s, burst: 200/s, every: 4s, for: 500ms}}
      logger: {points: [{at: 0s, rate: 0/s}, {at: 20s, rate: 100/s}]}
      timer: 100/s
      level: 20/s
      fixed: 20/s
      sure: 20/s
      bank: 20/s
      asker: {closedLoop: {concurrency: 8, think: {distribution: exponential, mean: 10ms}}}
    members: {orderly: 2}
    events:
      - {at: 15s, rewind: {group: sql, to: first}}
      - {at: 5s, members: {orderly: 0, pop: 3}}
      - {at: 16s, rewind: {group: sql, to: last}}
      - {at: 17s, rewind: {group: sql, offset: 100}}
      - {at: 18s, rewind: {group: sql, back: 3s}}
      - {at: 19s, rewind: {group: sql, phase: warm-up}}
      - {at: 6s, pause: {group: pull, for: 1s}}
      - {at: 7s, fault: {restart: broker-a}}
      - {fault: {kill: broker-b, for: 1s}}
      - {at: 8s, fault: {freeze: broker-a, for: 2s}}
    thresholds: [send.p50 <= 5ms, desk.receive.max <= 1s]
  drain: {duration: 10s}
thresholds:
  - calm.shop.send.p99 <= 50ms per 10s
  - asker.reply.p99 < 1s
  - send@broker-a.p33.3 < 1s
  - delivery.p90 < 1s
  - sql.dead >= 1
  - drain.catchUp <= 20s
  - drain.drainRate >= 1k/s
  - visible == 0
  - early == 0
  - sql.notReplayed == 0
  - unknownReceived <= 5
  - restart.server <= 5s
