# One name server and one broker of Apache RocketMQ in Java. The jars come from
# ROCKETMQ_HOME if it is set; otherwise Maven downloads them once into the user's
# cache. The heap is set here, because RocketMQ's own scripts request 8 GiB.
# Before a run the nodes get its load until their JIT compilers have settled, which takes
# half a minute or more; `java.warmUp: false` leaves that out.
name: java-single
description: name server and broker of Apache RocketMQ in Java, one of each; needs Java and Maven, or ROCKETMQ_HOME
kind: java
java:
  version: 5.3.3
  heap: 2g                      # of each broker, -Xms and -Xmx
settings:                       # of every broker, the same as go-single's
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
nodes:
  - name: namesrv
    role: namesrv
    heap: 512m
  - name: broker-a
    role: broker
