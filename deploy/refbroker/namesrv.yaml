# Brokers register with every name server, so each has a DNS name of its own.
apiVersion: v1
kind: Service
metadata: {name: namesrv}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: namesrv}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: namesrv}
spec:
  replicas: 2
  serviceName: namesrv
  podManagementPolicy: Parallel
  selector: {matchLabels: {app.kubernetes.io/component: namesrv}}
  template:
    metadata: {labels: {app.kubernetes.io/component: namesrv}}
    spec:
      containers:
        - name: refbroker
          args: [namesrv]
          resources: {limits: {memory: 1Gi}}
          ports: [{name: main, containerPort: 9876}]
      volumes: [{name: data, emptyDir: {}}]
