# Three controllers and one group of replicas: when its master dies, another replica
# is elected. More replicas: --set replicas=3
name: go-controller
description: three controllers that elect the master of two replicas, in Go; --set replicas=3 for more
kind: go
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  allAckInSyncStateSet: true    # a message is acknowledged once every replica in sync has it
nodes:
  - {name: namesrv, role: namesrv}
  - {name: controller, role: controller, replicas: 3}
  - {name: broker-a, role: broker, replicas: 2}
