# The pod of the coordinator and of each generator, as a Go template. It meets the Pod Security Standard "restricted".
apiVersion: v1
kind: Pod
metadata:
  labels: {{json .Labels}}
  annotations: # a pod that is moved ends the run
    cluster-autoscaler.kubernetes.io/safe-to-evict: "false"
    karpenter.sh/do-not-disrupt: "true"
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    seccompProfile: {type: RuntimeDefault}
  topologySpreadConstraints:
    - maxSkew: 1
      topologyKey: kubernetes.io/hostname
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: {matchLabels: {{json .Labels}}}
  containers:
    - name: rmqbench
      image: {{json .Image}}
      command: {{json .Command}}
{{- if .OnlyVariable}}
      env: [{name: {{.OnlyVariable}}, valueFrom: {secretKeyRef: {name: {{.Secret}}, key: {{.OnlyVariable}}}}}]
{{- else}}
      envFrom: [{secretRef: {name: {{.Secret}}}}]
{{- end}}
      stdin: {{.Stdin}}
      stdinOnce: {{.Stdin}} # the input ends when kubectl attach does
      terminationMessagePolicy: FallbackToLogsOnError
      resources: # no CPU limit, because throttling would be measured as latency
        requests: {cpu: {{json .CPU}}, memory: {{json .Memory}}}
        limits: {memory: {{json .Memory}}}
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: {drop: [ALL]}
      volumeMounts: [{name: tmp, mountPath: /tmp}]
  volumes: [{name: tmp, emptyDir: {}}]
