# The master is killed and frozen in turn. A round is 9 s longer than a multiple of the clients' route refresh of 30 s,
# so ten rounds put each kind of fault at ten points of that period, 3 s apart. The time after a fault covers the restart
# of a Java broker or the election after a freeze, and then a whole period.
name: beside-an-application
vars: {length: 1290s}
faultProbes: false            # several clusters share the machine
topics: {orders: {queues: 15}}
producers:
  checkout: {count: 15, size: 256B}
consumers:
  fulfilment: {members: 15}
phases:
  warm-up: {duration: 45s, arrivals: 60/s}
  faults:
    duration: ${length}
    arrivals: 60/s
    events:
      - {at: 1s, every: 129s, fault: {kill: master of broker-a, for: 10s}}
      - {at: 70s, every: 129s, fault: {freeze: master of broker-a, for: 20s}}
  drain: {duration: 30s}
limits: {lateness: 2s}
