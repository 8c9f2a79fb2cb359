package kubectl

import (
	"context"
	"fmt"
	"strings"

	"rmqbench/internal/i18n"
)

// Right is the permission for one kind of request (ResourceAttributes of authorization/v1).
type Right struct{ Verb, Group, Resource, Subresource string }

const accessReview = `{"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {"resourceAttributes":
	{"namespace": %q, "verb": %q, "group": %q, "resource": %q, "subresource": %q}}}`

// MissingRights returns those of the rights that the user lacks in the namespace, such as "list pods, delete pods".
func (c Client) MissingRights(ctx context.Context, rights []Right) (string, error) {
	var reviews []byte
	for _, r := range rights {
		reviews = fmt.Appendf(reviews, accessReview, c.Namespace, r.Verb, r.Group, r.Resource, r.Subresource)
	}

	const printDenied = `--output=go-template={{if not .status.allowed}}{{with .spec.resourceAttributes}}` +
		`{{.verb}} {{.resource}}{{with .subresource}}/{{.}}{{end}}, {{end}}{{end}}`
	denied, err := c.Run(ctx, reviews, "create", "--filename=-", "--validate=false", printDenied)
	if err != nil && ctx.Err() == nil {
		err = i18n.Errorf("cannot use the Kubernetes cluster of context %q: %w", c.Context, err)
	}

	return strings.TrimSuffix(string(denied), ", "), err
}
