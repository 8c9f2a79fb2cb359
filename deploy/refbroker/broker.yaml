# The replicas of one broker. A replica advertises its pod's IP address, and keeps its id in its volume.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: broker-a}
spec:
  replicas: 3 # one more than minInSyncReplicas, so that sends succeed while a pod is down
  serviceName: broker-a
  podManagementPolicy: Parallel # after a crash, a replica may wait for the others' logs
  selector: {matchLabels: {app.kubernetes.io/component: broker-a}}
  template:
    metadata: {labels: {app.kubernetes.io/component: broker-a}}
    spec:
      containers:
        - name: refbroker
          args: [broker, -c, /etc/refbroker/broker-a.conf]
          resources: {limits: {memory: 2Gi}} # includes the page cache of the store
          ports: [{name: main, containerPort: 10911}, {name: ha, containerPort: 10912}]
          volumeMounts: [{name: config, mountPath: /etc/refbroker}]
      volumes: [{name: config, configMap: {name: broker-a}}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 20Gi}}}
