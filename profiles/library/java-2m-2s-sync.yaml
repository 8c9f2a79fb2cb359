# Two masters with a slave each, as in conf/2m-2s-sync of a RocketMQ distribution, plus
# inSyncReplicas: 2, without which SYNC_MASTER does not wait for the slave. When a slave
# does not respond in time, the message is stored all the same, and the producer gets
# FLUSH_SLAVE_TIMEOUT.
name: java-2m-2s-sync
description: two masters with a slave each, in Java; messages are acknowledged once the slave has them
kind: java
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: SYNC_MASTER
  inSyncReplicas: 2
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
nodes:
  - {name: namesrv, role: namesrv, heap: 256m}
  - {name: broker-a, role: broker}
  - {name: broker-b, role: broker}
  - name: broker-a-s
    role: broker
    settings: {brokerName: broker-a, brokerId: 1, brokerRole: SLAVE}
  - name: broker-b-s
    role: broker
    settings: {brokerName: broker-b, brokerId: 1, brokerRole: SLAVE}
