# go-single with a proxy in local mode, in the broker's process (mqbroker --enable-proxy).
name: go-proxy-local
description: name server, and broker and proxy in one process (local mode), in Go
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
    proxy: true
