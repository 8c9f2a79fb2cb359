# One name server and one broker in Go, both started from this binary, on free ports.
# Their data is in a temporary directory, which is deleted at the end.
name: go-single
description: name server and broker in Go, one of each; needs nothing but this binary
kind: go
maxProcs: 0                     # GOMAXPROCS of each node; 0: all cores
settings:                       # of every broker; the keys are those of Java's broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
nodes:
  - name: namesrv
    role: namesrv
  - name: broker-a
    role: broker
