# A cluster that is already running. Nothing is started or stopped. The run creates
# its own topics and groups and deletes them at the end; when several generators
# share the load, each lists what it created, and you delete it. Say where the cluster is:
#   rmqbench run flashsale.yaml --namesrv 10.0.0.1:9876
# or copy this file and write the addresses into it.
name: external
description: a cluster that is already running; give its name servers with --namesrv HOST:PORT
kind: external
namesrv: []                     # host:port of each name server
# endpoint: ["10.0.0.2:8081"]   # host:port of each proxy, if the load is to go through them
# cluster: DefaultCluster       # needed when the name servers know several clusters
# maxDisk: 83%                  # a run ends when the disk of a master is fuller, and begins only 3% below
# provision: false              # client-only: use the workload's topics and groups as they are, and send no admin request
# allowSharedGroups: bench      # client-only: the groups, with commas, in which a run may consume the messages of others
# pods: {selector: app=rocketmq, namespace: mq}   # with --allow-pod-faults, faults delete these pods in Kubernetes
# namespace: shop               # topics and groups are named shop%NAME
# accessKey: bench              # the user, for a cluster with access control; set the password in RMQBENCH_SECRET_KEY, or as secretKey here
# tls: true                     # for encrypted connections; tlsCA: FILE also checks the certificates
# tlsCert: bench.pem            # with tlsKey: FILE, for a cluster that requires a client certificate
