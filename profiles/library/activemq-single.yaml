# One server of ActiveMQ Classic, with KahaDB. Maven downloads the jars once into the user's cache.
name: activemq-single
description: one server of ActiveMQ Classic; needs a JDK 17 and Maven
system: activemq
kind: java
java: {version: 6.3.3, heap: 2g}
settings:
  useJmx: false
  advisorySupport: false              # as the guide to vertical scaling advises
  schedulerSupport: true              # for delayed messages
  kahadb.journalDiskSyncStrategy: always
  kahadb.concurrentStoreAndDispatchQueues: false # otherwise one thread stores for all queues, and syncs are not shared
  kahadb.preallocationStrategy: zeros # syncs then need not update the file's metadata
  policy.prioritizedMessages: true
  transport.transport.tcpNoDelay: true # otherwise a response may wait for the next send, or 40 ms
  transport.wireFormat.maxFrameSize: 104857600
nodes:
  - {name: broker-a, role: broker}
