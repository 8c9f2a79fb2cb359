# A primary and a backup of Artemis, which replicate the journal. The backup takes over when their connection closes, or
# has been silent for a minute (cluster.connection-ttl). A lone pair has no quorum: after a longer freeze or partition,
# both servers are active.
name: artemis-ha
description: a primary and a replicating backup of Apache Artemis; needs Java 17 and Maven
system: artemis
kind: java
java: {version: 2.57.0, heap: 2g}
settings:                             # those of artemis-single
  journal-type: NIO
  journal-buffer-timeout: 100000
  journal-pool-files: 10
  max-disk-usage: 98
  address.dead-letter-address: DLQ
  address.max-delivery-attempts: -1
  acceptor.tcpSendBufferSize: 1048576
  acceptor.tcpReceiveBufferSize: 1048576
nodes:
  - {name: broker-a, role: broker, replicas: 2}
