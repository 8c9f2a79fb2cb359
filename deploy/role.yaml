# The rights that --on kubernetes needs, in the namespace of the generators. The pods themselves need none.
#   kubectl apply -f deploy/role.yaml
#   kubectl create rolebinding rmqbench --role rmqbench --user NAME
# Whoever may create Jobs can mount every Secret of the namespace, so prefer a namespace without others' Secrets.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: rmqbench}
rules:
  - {apiGroups: [batch], resources: [jobs], verbs: [create, get, patch, delete]}
  - {apiGroups: [""], resources: [secrets], verbs: [create]} # deleted with the Job that owns them
  - {apiGroups: [""], resources: [pods], verbs: [get, list]}
  - {apiGroups: [""], resources: [pods/attach], verbs: [create, get]} # a WebSocket begins with GET
  - {apiGroups: [""], resources: [events], verbs: [list]}
