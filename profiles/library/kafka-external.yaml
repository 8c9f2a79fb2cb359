# A run deletes only the topics and groups that it has created:
#   rmqbench run flashsale.yaml --profile kafka-external --endpoint 10.0.0.1:9092
name: kafka-external
description: Apache Kafka that is already running; give its brokers with --endpoint HOST:PORT
system: kafka
kind: external
# accessKey: bench                # the user; set the password in RMQBENCH_SECRET_KEY, or as secretKey here
# tls: true                       # tlsCA: FILE also checks the certificates
# client: {sasl: SCRAM-SHA-512}   # options of the driver
