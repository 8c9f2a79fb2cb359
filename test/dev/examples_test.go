//go:build java

package dev_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"rmqbench/test/internal/harness"
)

const examples = "../../docs/examples/"

func TestJUnitExample(t *testing.T) {
	t.Parallel()
	runMaven(t, "junit", "DOCKER_HOST="+serveDockerAPI(newContainer(t)), "TESTCONTAINERS_RYUK_DISABLED=true",
		"TESTCONTAINERS_CHECKS_DISABLE=true")
}

func TestSpringBootExample(t *testing.T) {
	t.Parallel()
	runMaven(t, "spring-boot", "NAMESRV_ADDR="+composeUp(t).outer["9876"].Addr().String())
}

func TestPytestExample(t *testing.T) {
	t.Parallel()
	cmd := exec.Command(installPython(t), "-m", "pytest", "-q")
	runExample(t, "pytest", cmd, "2 passed", "HOME="+t.TempDir(), "ROCKETMQ_ENDPOINT="+composeUp(t).outer["8081"].Addr().String())
}

// composeUp starts the service of deploy/compose.yaml, with other outer ports.
func composeUp(t *testing.T) *container {
	var file struct {
		Services map[string]struct {
			Ports       []string
			Environment map[string]string
		}
	}

	text, err := os.ReadFile("../../deploy/compose.yaml")
	harness.Must(t, err)
	harness.Must(t, yaml.Unmarshal(text, &file))

	c := newContainer(t)
	service := file.Services["rocketmq"]
	var env, published, moved []string
	for _, mapping := range service.Ports {
		colon := strings.LastIndexByte(mapping, ':')
		outer := mapping[:colon]
		port := mapping[colon+1:]
		published = append(published, port)
		moved = append(moved, outer, c.outer[port].Addr().String())
	}

	for name, value := range service.Environment {
		env = append(env, name+"="+strings.NewReplacer(moved...).Replace(value))
	}

	c.start(env, published)
	return c
}

// runMaven runs the test of an example. Maven downloads what the user's repository lacks.
func runMaven(t *testing.T, example string, env ...string) {
	quick := strings.Join(harness.QuickJVM, " ") + " -XX:+UseSerialGC"
	cmd := exec.Command("mvn", "-B", "-ntp", "test", "-DargLine="+quick+" -Duser.home="+t.TempDir())
	runExample(t, example, cmd, "Tests run: 1, Failures: 0, Errors: 0, Skipped: 0",
		append(env, "MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" "+quick)...)
}

// runExample runs cmd in a copy of an example, and expects the summary of a success in its output.
func runExample(t *testing.T, example string, cmd *exec.Cmd, summary string, env ...string) {
	cmd.Dir = t.TempDir()
	cmd.Env = append(os.Environ(), env...)
	harness.Must(t, os.CopyFS(cmd.Dir, os.DirFS(examples+example)))
	p := harness.Start(t, cmd)
	if err := p.Wait(); err != nil || !strings.Contains(p.Output.String(), summary) {
		t.Errorf("%s: %v, want %q", cmd, err, summary)
	}
	t.Log(p.Output)
}

// installPython returns the interpreter of a virtual environment with the example's requirements. The environment stays
// in the user's cache, where it appears only when it is complete.
func installPython(t *testing.T) string {
	const requirements = examples + "pytest/requirements.txt"
	text, err := os.ReadFile(requirements)
	harness.Must(t, err)
	cache, err := os.UserCacheDir()
	harness.Must(t, err)
	dir := filepath.Join(cache, "rmqbench", fmt.Sprintf("pytest-%.8x", sha256.Sum256(text)))
	python := filepath.Join(dir, "bin", "python")
	if _, err := os.Stat(python); err == nil {
		return python
	}

	work := fmt.Sprint(dir, "-", os.Getpid())
	defer os.RemoveAll(work)

	for _, args := range [][]string{
		{"python3", "-m", "venv", work}, {work + "/bin/python", "-m", "pip", "install", "-r", requirements},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
	}

	harness.Must(t, os.RemoveAll(dir)) // its interpreter may have been uninstalled
	harness.Must(t, os.Rename(work, dir))
	return python
}
