# A run deletes only the topics and groups that it has created:
#   rmqbench run flashsale.yaml --profile activemq-external --endpoint 10.0.0.1:5672
name: activemq-external
description: ActiveMQ Classic that is already running; give its brokers with --endpoint HOST:PORT
system: activemq
kind: external
# accessKey: bench                # the user; set the password in RMQBENCH_SECRET_KEY, or as secretKey here
# tls: true                       # tlsCA: FILE also checks the certificates
