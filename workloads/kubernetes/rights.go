package kubernetes

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
	"rmqbench/workloads/runner"
)

// requiredRights are what a Deployment needs in its namespace. deploy/role.yaml grants them.
var requiredRights = []kubectl.Right{
	{Verb: "create", Group: "batch", Resource: "jobs"}, {Verb: "get", Group: "batch", Resource: "jobs"},
	{Verb: "patch", Group: "batch", Resource: "jobs"}, {Verb: "delete", Group: "batch", Resource: "jobs"},
	{Verb: "create", Resource: "secrets"},
	{Verb: "get", Resource: "pods"}, {Verb: "list", Resource: "pods"}, {Verb: "create", Resource: "pods", Subresource: "attach"},
	{Verb: "list", Resource: "events"},
}

func checkRights(ctx context.Context, c kubectl.Client) error {
	missing, err := c.MissingRights(ctx, requiredRights)
	if missing != "" {
		return runner.UsageError(i18n.Errorf("you lack these rights in namespace %s: %s; "+
			"ask for the Role in deploy/role.yaml, or choose another --kube-namespace", c.Namespace, missing))
	}
	return err
}
