# One group of three brokers that replicate the commit log with Raft and elect their
# master themselves, as in conf/dledger of a RocketMQ distribution. A message is
# acknowledged once a majority has it. It also runs with --set java.version=4.9.7.
name: java-dledger
description: three replicas that elect their master with DLedger, in Java; --set replicas=5 for more
kind: java
java: {version: 5.3.3, heap: 1g}
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  enableDLegerCommitLog: true
nodes:
  - {name: namesrv, role: namesrv, heap: 256m}
  - {name: broker-a, role: broker, replicas: 3}
