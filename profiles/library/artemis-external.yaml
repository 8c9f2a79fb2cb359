# A run deletes only the topics and groups that it has created:
#   rmqbench run flashsale.yaml --profile artemis-external --endpoint 10.0.0.1:5672
name: artemis-external
description: Artemis that is already running; give its brokers with --endpoint HOST:PORT
system: artemis
kind: external
# accessKey: bench                # the user; set the password in RMQBENCH_SECRET_KEY, or as secretKey here
# tls: true                       # tlsCA: FILE also checks the certificates
