//go:build e2e || java || soak

package e2e

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/goccy/go-yaml"
)

// These types have the fields of the Kubernetes API that rmqbench sets. Copy a new field from the API reference, and not
// from the manifest under test. `make test-kubernetes` sends the manifests to a real API server.

type kubeMetadata struct {
	Name            string            `json:"name"`
	Namespace       string            `json:"namespace"`
	Labels          map[string]string `json:"labels"`
	Annotations     map[string]string `json:"annotations"`
	OwnerReferences []struct {
		APIVersion string `json:"apiVersion"`
		Kind       string `json:"kind"`
		Name       string `json:"name"`
		UID        string `json:"uid"`
	} `json:"ownerReferences"`
}

type kubeSecret struct {
	APIVersion string            `json:"apiVersion"`
	Kind       string            `json:"kind"`
	Metadata   kubeMetadata      `json:"metadata"`
	Immutable  bool              `json:"immutable"`
	StringData map[string]string `json:"stringData"`
}

type kubeJob struct {
	APIVersion string       `json:"apiVersion"`
	Kind       string       `json:"kind"`
	Metadata   kubeMetadata `json:"metadata"`
	Spec       struct {
		ActiveDeadlineSeconds   *int   `json:"activeDeadlineSeconds"`
		BackoffLimit            *int   `json:"backoffLimit"`
		BackoffLimitPerIndex    *int   `json:"backoffLimitPerIndex"`
		CompletionMode          string `json:"completionMode"`
		Completions             int    `json:"completions"`
		Parallelism             int    `json:"parallelism"`
		TTLSecondsAfterFinished *int   `json:"ttlSecondsAfterFinished"`
		Template                struct {
			Metadata kubeMetadata `json:"metadata"`
			Spec     kubePodSpec  `json:"spec"`
		} `json:"template"`
	} `json:"spec"`
}

type kubePodSpec struct {
	AutomountServiceAccountToken *bool           `json:"automountServiceAccountToken"`
	Containers                   []kubeContainer `json:"containers"`
	EnableServiceLinks           bool            `json:"enableServiceLinks"`
	RestartPolicy                string          `json:"restartPolicy"`
	SecurityContext              struct {
		RunAsGroup     int  `json:"runAsGroup"`
		RunAsNonRoot   bool `json:"runAsNonRoot"`
		RunAsUser      int  `json:"runAsUser"`
		SeccompProfile struct {
			Type string `json:"type"`
		} `json:"seccompProfile"`
	} `json:"securityContext"`
	TopologySpreadConstraints []struct {
		MaxSkew           int    `json:"maxSkew"`
		TopologyKey       string `json:"topologyKey"`
		WhenUnsatisfiable string `json:"whenUnsatisfiable"`
		LabelSelector     struct {
			MatchLabels map[string]string `json:"matchLabels"`
		} `json:"labelSelector"`
	} `json:"topologySpreadConstraints"`
	Volumes []struct {
		Name     string   `json:"name"`
		EmptyDir struct{} `json:"emptyDir"`
	} `json:"volumes"`
}

type kubeContainer struct {
	Name                     string   `json:"name"`
	Image                    string   `json:"image"`
	Command                  []string `json:"command"`
	Stdin                    bool     `json:"stdin"`
	StdinOnce                bool     `json:"stdinOnce"`
	TerminationMessagePolicy string   `json:"terminationMessagePolicy"`
	EnvFrom                  []struct {
		SecretRef struct {
			Name string `json:"name"`
		} `json:"secretRef"`
	} `json:"envFrom"`
	Env []struct {
		Name      string `json:"name"`
		ValueFrom struct {
			SecretKeyRef struct {
				Name string `json:"name"`
				Key  string `json:"key"`
			} `json:"secretKeyRef"`
		} `json:"valueFrom"`
	} `json:"env"`
	Resources struct {
		Limits   map[string]string `json:"limits"`
		Requests map[string]string `json:"requests"`
	} `json:"resources"`
	SecurityContext struct {
		AllowPrivilegeEscalation bool `json:"allowPrivilegeEscalation"`
		ReadOnlyRootFilesystem   bool `json:"readOnlyRootFilesystem"`
		Capabilities             struct {
			Drop []string `json:"drop"`
		} `json:"capabilities"`
	} `json:"securityContext"`
	VolumeMounts []struct {
		Name      string `json:"name"`
		MountPath string `json:"mountPath"`
	} `json:"volumeMounts"`
}

// decodeStrictly decodes YAML or JSON. Like the API server, it rejects unknown and duplicate fields and values of the wrong
// type. That takes two decoders: package yaml converts between numbers and strings, and package json ignores the case of names.
func decodeStrictly(text string, into any) error {
	if err := yaml.UnmarshalWithOptions([]byte(text), into, yaml.Strict()); err != nil {
		if yamlErr, ok := errors.AsType[yaml.Error](err); ok {
			return errors.New(yamlErr.GetMessage()) // kubectl prints no excerpt of the source
		}
		return err
	}

	asJSON, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		return err
	}
	return json.Unmarshal(asJSON, into)
}

func TestKubernetesFakeRejectsInvalidObjects(t *testing.T) {
	t.Parallel()

	for name, text := range map[string]string{
		"unknown field":       `{"spec": {"template": {"spec": {"containers": [{"images": "a"}]}}}}`,
		"wrong case":          `{"spec": {"completionmode": "Indexed"}}`,
		"duplicate field":     `{"kind": "Job", "kind": "Job"}`,
		"string for a number": `{"spec": {"completions": "2"}}`,
		"number for a string": `{"metadata": {"labels": {"a": 1}}}`,
	} {
		if decodeStrictly(text, new(kubeJob)) == nil {
			t.Errorf("%s: %s was accepted", name, text)
		}
	}
}
