# Three DLedger controllers and one group of replicas, all of Apache RocketMQ. It takes
# half a minute until the second replica is in sync. More replicas: --set replicas=3
name: java-controller
description: three controllers that elect the master of two replicas, in Java; --set replicas=3 for more
kind: java
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  allAckInSyncStateSet: true    # a message is acknowledged once every replica in sync has it
nodes:
  - {name: namesrv, role: namesrv, heap: 256m}
  - {name: controller, role: controller, replicas: 3, heap: 256m}
  - {name: broker-a, role: broker, replicas: 2}
