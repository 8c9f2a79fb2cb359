# A master and a slave of RocketMQ 4.9. The slave never replaces the master. For
# asynchronous replication: --set broker.brokerRole=ASYNC_MASTER
name: java4-master-slave
description: a master and a slave of Apache RocketMQ 4.9; messages are acknowledged once the slave has them
kind: java
java: {version: 4.9.7, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: SYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
nodes:
  - {name: namesrv, role: namesrv, heap: 256m}
  - {name: broker-a, role: broker}
  - name: broker-a-s
    role: broker
    settings: {brokerName: broker-a, brokerId: 1, brokerRole: SLAVE}
