package kubernetes

import (
	"context"
	"strings"

	"rmqbench/profiles/kubectl"
	"rmqbench/results/i18n"
	"rmqbench/workloads/runner"
)

// right is the permission for one kind of request (ResourceAttributes of authorization/v1).
type right struct{ verb, group, resource, subresource string }

// requiredRights are what a Deployment needs in its namespace. deploy/role.yaml grants them.
var requiredRights = []right{
	{"create", "batch", "jobs", ""}, {"get", "batch", "jobs", ""}, {"patch", "batch", "jobs", ""}, {"delete", "batch", "jobs", ""},
	{"create", "", "secrets", ""},
	{"get", "", "pods", ""}, {"list", "", "pods", ""}, {"create", "", "pods", "attach"},
	{"list", "", "events", ""},
}

// checkRights asks the API server for all required rights with one kubectl, and lists those that are missing.
func checkRights(ctx context.Context, c kubectl.Client) error {
	var reviews strings.Builder
	for _, r := range requiredRights {
		attributes := object{"namespace": c.Namespace, "verb": r.verb, "group": r.group, "resource": r.resource, "subresource": r.subresource}
		reviews.WriteString(toJSON(object{
			"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": object{"resourceAttributes": attributes},
		}))
	}
	const printDenied = `--output=go-template={{if not .status.allowed}}{{with .spec.resourceAttributes}}` +
		`{{.verb}} {{.resource}}{{with .subresource}}/{{.}}{{end}}, {{end}}{{end}}`
	denied, err := c.Run(ctx, []byte(reviews.String()), "create", "--filename=-", "--validate=false", printDenied)
	switch {
	case err != nil && ctx.Err() == nil:
		return i18n.Errorf("cannot use the Kubernetes cluster of context %q: %w", c.Context, err)
	case len(denied) > 0:
		return runner.UsageError(i18n.Errorf("you lack these rights in namespace %s: %s; "+
			"ask for the Role in deploy/role.yaml, or choose another --namespace", c.Namespace, strings.TrimSuffix(string(denied), ", ")))
	}
	return err
}
