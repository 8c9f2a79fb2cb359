# Brokers in Go with the controllers of Apache RocketMQ. It shows which of the two takes
# up the time of a failover: brokers or controllers.
name: mixed-controller
description: brokers in Go whose master is elected by controllers in Java
kind: go
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  allAckInSyncStateSet: true    # a message is acknowledged once every replica in sync has it
nodes:
  - {name: namesrv, role: namesrv}
  - {name: controller, role: controller, replicas: 3, kind: java, heap: 256m}
  - {name: broker-a, role: broker, replicas: 2}
