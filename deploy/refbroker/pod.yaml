# What all nodes have in common. The pods meet the "restricted" Pod Security Standard.
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: any}
spec:
  # An open port does not mean that a node has rejoined its peers, so a rolling restart waits before the next pod.
  minReadySeconds: 10
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app.kubernetes.io/name: refbroker}}
          matchLabelKeys: [app.kubernetes.io/component]
      containers:
        - name: refbroker
          image: rmqbench
          imagePullPolicy: IfNotPresent
          command: [refbroker]
          env:
            - {name: HOME, value: /data}
            - {name: NAMESRV_ADDR, value: "namesrv-0.namesrv:9876;namesrv-1.namesrv:9876"}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
          volumeMounts: [{name: data, mountPath: /data}]
          resources: {requests: {cpu: 100m, memory: 128Mi}} # each kind of node adds its memory limit
          # A broker opens its port after it has recovered its store, which may take minutes.
          startupProbe: {tcpSocket: {port: main}, periodSeconds: 1, failureThreshold: 900}
          readinessProbe: {tcpSocket: {port: main}}
          livenessProbe: {tcpSocket: {port: main}, failureThreshold: 6}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
