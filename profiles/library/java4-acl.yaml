# One broker with ACL 1.0, which RocketMQ has up to 5.3.2. The broker is started with the
# run's user as its admin. For your own accounts, add `acl: plain_acl.yml` to a copy.
name: java4-acl
description: one broker of Apache RocketMQ 4.9 with ACL 1.0; its admin is rmqbench, with the secret key rmqbench-secret
kind: java
java: {version: 4.9.7, heap: 2g}
accessKey: rmqbench
secretKey: rmqbench-secret
settings:                       # of every broker
  brokerClusterName: DefaultCluster
  brokerRole: ASYNC_MASTER
  flushDiskType: ASYNC_FLUSH
  autoCreateTopicEnable: true
  aclEnable: true
nodes:
  - {name: namesrv, role: namesrv, heap: 512m}
  - {name: broker-a, role: broker}
