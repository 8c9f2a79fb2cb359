# go-single with a proxy in cluster mode, a process of its own. The load goes through the
# proxy: to its remoting port or, with --set protocol=grpc, to its gRPC port.
name: go-proxy
description: name server, broker and proxy (cluster mode) in Go; the load goes through the proxy
kind: go
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
proxy: {}                       # settings of every proxy; the keys are those of rmq-proxy.json
nodes:
  - name: namesrv
    role: namesrv
  - name: broker-a
    role: broker
  - name: proxy
    role: proxy
