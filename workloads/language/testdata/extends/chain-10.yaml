phases:
  rush: {duration: 5s, arrivals: 500/s}
