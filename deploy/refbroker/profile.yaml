# The cluster of this directory, for generators in its namespace:
#   rmqbench run flashsale.yaml --profile deploy/refbroker/profile.yaml --on kubernetes --generators 4 --image IMAGE
name: refbroker-kubernetes
description: the refbroker cluster of deploy/refbroker, seen from its own namespace
kind: external
namesrv: ["namesrv-0.namesrv:9876", "namesrv-1.namesrv:9876"]
pods: {selector: app.kubernetes.io/name=refbroker} # the pods that --allow-pod-faults may delete
