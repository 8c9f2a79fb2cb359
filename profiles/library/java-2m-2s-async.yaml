# Two masters with a slave each, as in conf/2m-2s-async of a RocketMQ distribution. A
# message is acknowledged before the slave has it. When a master dies, its slave does
# not replace it: clients continue with the other master.
name: java-2m-2s-async
description: two masters with a slave each, in Java; messages are acknowledged before the slave has them
kind: java
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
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
