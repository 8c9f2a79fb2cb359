# The controllers elect each broker's master. They need a majority, and find each other by their DNS names.
apiVersion: v1
kind: Service
metadata: {name: controller}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/component: controller}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: controller}
spec:
  replicas: 3
  serviceName: controller
  podManagementPolicy: Parallel
  selector: {matchLabels: {app.kubernetes.io/component: controller}}
  template:
    metadata: {labels: {app.kubernetes.io/component: controller}}
    spec:
      containers:
        - name: refbroker
          args: [controller, -c, /etc/refbroker/$(POD_NAME).conf]
          resources: {limits: {memory: 1Gi}}
          ports: [{name: main, containerPort: 9878}]
          volumeMounts: [{name: config, mountPath: /etc/refbroker}]
      volumes: [{name: config, configMap: {name: controller}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
