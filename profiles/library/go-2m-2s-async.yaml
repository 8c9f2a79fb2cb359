# Two masters with a slave each, as in conf/2m-2s-async of a RocketMQ distribution. A
# message is acknowledged before the slave has it. When a master dies, its slave does
# not replace it: clients continue with the other master.
name: go-2m-2s-async
description: two masters with a slave each, in Go; messages are acknowledged before the slave has them
kind: go
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  totalReplicas: 2              # after a crash, a master first takes back what only its slave still has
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
