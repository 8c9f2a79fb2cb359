producers: {a: , b: }
phases:
  warm-up: {duration: 5s, arrivals: {a: 100/s, b: 100/s}}
  up: {duration: 10s, arrivals: {a: {ramp: {from: 200/s, to: 800/s}}, b: 200/s}}
  零点秒杀: {duration: 10s, arrivals: {a: {points: [{at: 5s, rate: 800/s}, {at: 5s, rate: 400/s}]}}}
  bursts: {duration: 10s, arrivals: {a: {bursts: {rate: 100/s, burst: 1000/s, every: 5s, for: 100ms}}}}
  loop: {duration: 5s, arrivals: {a: {closedLoop: 8}}}
