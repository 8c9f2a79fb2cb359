# The master is killed and frozen in turn. A round is 21 s longer than a multiple of the clients' route refresh of 30 s,
# so ten rounds put each kind of fault at ten points of that period, 3 s apart. The time after a fault covers the restart
# of a Java broker or the election after a freeze, and then a whole period.
name: beside-an-application
vars: {length: 1410s}
faultProbes: false            # four clusters share the machine
topics: {orders: {queues: 15}}
producers:
  checkout: {count: 15, size: 256B}
consumers:
  fulfilment: {members: 15}
phases:
  warm-up: {duration: 45s, arrivals: 90/s}
  faults:
    duration: ${length}
    arrivals: 90/s
    events:
      - {at: 1s, every: 141s, fault: {kill: master of broker-a, for: 10s}}
      - {at: 76s, every: 141s, fault: {freeze: master of broker-a, for: 20s}}
  drain: {duration: 30s}
limits: {lateness: 2s}
