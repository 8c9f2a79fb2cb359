# The proxy serves gRPC clients at proxy:8081.
apiVersion: v1
kind: Service
metadata: {name: proxy}
spec:
  selector: {app.kubernetes.io/component: proxy}
  ports: [{name: grpc, port: 8081}, {name: remoting, port: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: proxy}
spec:
  selector: {matchLabels: {app.kubernetes.io/component: proxy}}
  template:
    metadata: {labels: {app.kubernetes.io/component: proxy}}
    spec:
      containers:
        - name: refbroker
          args: [proxy]
          resources: {limits: {memory: 1Gi}}
          ports: [{name: main, containerPort: 8081}, {name: remoting, containerPort: 8080}]
      volumes: [{name: data, emptyDir: {}}]
