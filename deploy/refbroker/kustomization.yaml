# A refbroker cluster: two name servers, three controllers, one broker with three replicas, and a proxy.
#   kubectl apply -k deploy/refbroker && kubectl rollout status statefulset -l app.kubernetes.io/name=refbroker
#   kubectl delete -k deploy/refbroker && kubectl delete pvc -l app.kubernetes.io/name=refbroker    # with its data
# The volumes come from the default StorageClass.
# The nodes know each other by names that resolve only within their namespace, so run the generators there too.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [namesrv.yaml, controller.yaml, broker.yaml, proxy.yaml, networkpolicy.yaml]
images:
  - {name: rmqbench, newName: rmqbench, newTag: latest} # your build of deploy/Dockerfile
labels:
  - pairs: {app.kubernetes.io/name: refbroker}
    includeSelectors: true
configMapGenerator: # a change of a setting restarts the pods that read it, one at a time
  - {name: controller, files: [controller-0.conf, controller-1.conf, controller-2.conf]}
  - {name: broker-a, files: [broker-a.conf]}
patches:
  - {path: pod.yaml, target: {kind: StatefulSet|Deployment}}
