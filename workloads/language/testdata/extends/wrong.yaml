producers:
  shop: {sise: 1KiB}
phases:
  rush: {duration: 5, arrivals: "${peak}"}
  drain: {duration: 10s}
