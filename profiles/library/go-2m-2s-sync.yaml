# Two masters with a slave each, as in conf/2m-2s-sync of a RocketMQ distribution, plus
# inSyncReplicas: 2, without which SYNC_MASTER does not wait for the slave. When a slave
# does not respond in time, the message is stored all the same, and the producer gets
# FLUSH_SLAVE_TIMEOUT.
name: go-2m-2s-sync
description: two masters with a slave each, in Go; messages are acknowledged once the slave has them
kind: go
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: SYNC_MASTER
  inSyncReplicas: 2
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
nodes:
  - {name: namesrv, role: namesrv}
  - {name: broker-a, role: broker}
  - {name: broker-b, role: broker}
  - name: broker-a-s
    role: broker
    settings: {brokerName: broker-a, brokerId: 1, brokerRole: SLAVE}
  - name: broker-b-s
    role: broker
    settings: {brokerName: broker-b, brokerId: 1, brokerRole: SLAVE}
