# A primary and a backup of Artemis, which replicate the journal. The backup takes over when their connection closes, or
# has been silent for one to two times cluster.connection-ttl. A lone pair has no quorum, so a server that returns from a
# longer freeze or partition stays active beside the other (split brain) until it is restarted.
name: artemis-ha
description: a primary and a replicating backup of Apache Artemis; needs Java 17 and Maven
system: artemis
kind: java
java: {version: 2.57.0, heap: 2g}
settings:                             # after the first two, those of artemis-single
  cluster.check-period: 500           # in ms
  cluster.connection-ttl: 4000        # in ms; the default is a minute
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
