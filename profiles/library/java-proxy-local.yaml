# java-single with a proxy in local mode, in the broker's process (mqbroker --enable-proxy).
# In this mode Java's proxy serves only gRPC clients.
name: java-proxy-local
description: name server, and broker and proxy in one process (local mode), in Java; only for gRPC
kind: java
java:
  version: 5.3.3
  heap: 2g                      # of each broker, -Xms and -Xmx
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
proxy: {}                       # settings of every proxy; the keys are those of rmq-proxy.json
nodes:
  - name: namesrv
    role: namesrv
    heap: 512m
  - name: broker-a
    role: broker
    proxy: true
