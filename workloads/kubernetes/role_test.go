package kubernetes

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"rmqbench/internal/kubectl"
)

// The Role grants every required right, and nothing else.
func TestRoleIsMinimal(t *testing.T) {
	t.Parallel()

	text, err := os.ReadFile("../../deploy/role.yaml")
	if err != nil {
		t.Fatal(err)
	}

	var role struct {
		Rules []struct {
			Groups    []string `yaml:"apiGroups"`
			Resources []string
			Verbs     []string
		}
	}
	if err := yaml.Unmarshal(text, &role); err != nil {
		t.Fatal(err)
	}

	// The last one is optional, for kubectl's WebSocket.
	missing := append(slices.Clone(requiredRights), kubectl.Right{Verb: "get", Resource: "pods", Subresource: "attach"})
	for _, rule := range role.Rules {
		if len(rule.Groups) != 1 || len(rule.Resources) != 1 {
			t.Fatalf("want one resource in each rule: %v", rule)
		}

		resource, subresource, _ := strings.Cut(rule.Resources[0], "/")
		for _, verb := range rule.Verbs {
			granted := kubectl.Right{Verb: verb, Group: rule.Groups[0], Resource: resource, Subresource: subresource}
			if !slices.Contains(missing, granted) {
				t.Errorf("the Role grants %v, which is not required", granted)
			}
			missing = slices.DeleteFunc(missing, func(r kubectl.Right) bool { return r == granted })
		}
	}

	if len(missing) > 0 {
		t.Errorf("the Role lacks %v", missing)
	}
}
