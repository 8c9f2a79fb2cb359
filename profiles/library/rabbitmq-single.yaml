# One node of RabbitMQ, from the PATH. Settings are the keys of rabbitmq.conf.
name: rabbitmq-single
description: one node of RabbitMQ with classic queues; needs rabbitmq-server
system: rabbitmq
kind: erlang
client:
  queueType: classic            # or quorum, or stream, which can be rewound
nodes:
  - {name: broker-a, role: broker}
