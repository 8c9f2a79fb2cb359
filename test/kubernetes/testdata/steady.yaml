description: "a light load that lasts until a test ends it"
vars: {length: 2m}
topics: {orders: {queues: 4}}
producers:
  shop: {count: 2, size: 512B}
consumers:
  fulfilment: {members: 2}
phases:
  steady: {duration: "${length}", arrivals: 100/s}
  drain: {duration: 30s}
limits: {lateness: 1s}
