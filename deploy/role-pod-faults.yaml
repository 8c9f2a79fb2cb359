# The rights that --allow-pod-faults needs, in the namespace of the brokers. They cover all of its pods, because
# RBAC has no label selectors; rmqbench itself keeps to the profile's selector.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: rmqbench-pod-faults}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [list, delete]}
