# java-single with a proxy in cluster mode, a process of its own. The load goes through the
# proxy: to its remoting port or, with --set protocol=grpc, to its gRPC port.
name: java-proxy
description: name server, broker and proxy (cluster mode) in Java; the load goes through the proxy
kind: java
java:
  version: 5.3.3
  heap: 2g                      # of each broker and proxy, -Xms and -Xmx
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
  - name: proxy
    role: proxy
