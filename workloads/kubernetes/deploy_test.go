package kubernetes

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

func readRepositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestExampleClusterHasRecommendedSettings(t *testing.T) {
	t.Parallel()
	conf := strings.Split(readRepositoryFile(t, "deploy/refbroker/broker-a.conf"), "\n")
	for setting := range strings.FieldsSeq(strings.Split(readRepositoryFile(t, "docs/reference/guarantees.md"), "```")[1]) {
		if !slices.Contains(conf, setting) {
			t.Errorf("broker-a.conf lacks %s", setting)
		}
	}
}

func TestExampleClusterIsConfined(t *testing.T) {
	t.Parallel()

	var kustomization struct{ Resources []string }
	if err := yaml.Unmarshal([]byte(readRepositoryFile(t, "deploy/refbroker/kustomization.yaml")), &kustomization); err != nil {
		t.Fatal(err)
	}

	containers, rules := 0, 0
	for _, file := range kustomization.Resources {
		for document := range strings.SplitSeq(readRepositoryFile(t, "deploy/refbroker/"+file), "\n---\n") {
			type container struct {
				Resources struct{ Limits map[string]string }
			}
			var manifest struct {
				Spec struct {
					Template struct {
						Spec struct{ Containers []container }
					}
					Ingress []struct{ From, Ports []any }
				}
			}
			if err := yaml.Unmarshal([]byte(document), &manifest); err != nil {
				t.Fatal(err)
			}

			for _, c := range manifest.Spec.Template.Spec.Containers {
				containers++
				if c.Resources.Limits["memory"] == "" {
					t.Errorf("%s has no memory limit", file)
				}
			}

			for _, rule := range manifest.Spec.Ingress {
				replication := len(rule.Ports) == 0 || strings.Contains(fmt.Sprint(rule.Ports), "10912")
				rules++
				if len(rule.From) != 1 || (replication && !strings.Contains(fmt.Sprint(rule.From), "name:refbroker")) {
					t.Errorf("%s admits too much: %v", file, rule)
				}
			}
		}
	}

	if containers == 0 || rules == 0 {
		t.Errorf("found %d containers and %d rules of a NetworkPolicy", containers, rules)
	}
}
