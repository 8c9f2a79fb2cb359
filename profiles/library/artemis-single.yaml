# One server of Artemis, with the settings that `artemis create` writes. Maven downloads the jars once into the user's cache.
name: artemis-single
description: one server of Apache Artemis; needs Java 17 and Maven
system: artemis
kind: java
java: {version: 2.57.0, heap: 2g}
settings:
  journal-type: NIO                   # ASYNCIO needs libaio
  journal-buffer-timeout: 100000      # in ns; about one sync of an SSD, as the manual advises
  journal-pool-files: 10
  max-disk-usage: 98                  # in percent; producers are blocked above it
  address.dead-letter-address: DLQ
  address.max-delivery-attempts: -1   # consumers reject a message after their own limit
  acceptor.tcpSendBufferSize: 1048576
  acceptor.tcpReceiveBufferSize: 1048576
nodes:
  - {name: broker-a, role: broker}
