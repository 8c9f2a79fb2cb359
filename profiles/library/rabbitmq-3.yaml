# Three nodes of RabbitMQ, from the PATH. Every queue has a replica on each.
# "master of broker-a" is the node that leads the most queues.
name: rabbitmq-3
description: three nodes of RabbitMQ with quorum queues; needs rabbitmq-server
system: rabbitmq
kind: erlang
client:
  queueType: quorum             # or stream; classic queues have no replicas
settings:
  queue_leader_locator: balanced
nodes:
  - {name: broker-a, role: broker, replicas: 3}
