# One replica in Go and one in Java in the same group: each can be the slave of the other,
# and take over from it. The first in the list becomes the first master.
name: mixed-go-controllers
description: a replica in Go and one in Java in one group, under controllers in Go
kind: go
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  allAckInSyncStateSet: true    # a message is acknowledged once every replica in sync has it
nodes:
  - {name: namesrv, role: namesrv}
  - {name: controller, role: controller, replicas: 3}
  - {name: broker-a-1, role: broker, settings: {brokerName: broker-a}}
  - {name: broker-a-2, role: broker, kind: java, settings: {brokerName: broker-a}}
