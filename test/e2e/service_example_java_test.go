//go:build java

package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
)

// TestExampleService checks what the guide says about the Spring Boot service in docs/examples.
func TestExampleService(t *testing.T) {
	t.Parallel()

	app := newApplication(t, "go-single")
	app.create(t, "orders", 8, serviceGroup)
	example := startExampleService(t, app.nameServer)
	port := example.Await(`Tomcat started on port (\d+)`)[1]
	example.Await("Started OrderService")

	harness.Must(t, app.send(t.Context(), "orders", "unreadable", "not JSON"))
	harness.Must(t, app.send(t.Context(), "orders", "order-1", `{"id":"order-1","price":9.99,"createdAt":1}`))

	response, err := http.Post("http://127.0.0.1:"+port+"/orders", "application/json", strings.NewReader(`{"price":9.99}`))
	harness.Must(t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusAccepted {
		t.Fatalf("POST /orders: %s", response.Status)
	}

	example.Await("received 2, confirmed 2, dropped 0")
	eventually.NoError(t, func() error {
		var keys []string
		err := app.admin.DeadLetters(t.Context(), serviceGroup, func(r *driver.Received) {
			keys = append(keys, strings.Clone(r.Key))
		})
		return harness.Expect(slices.Equal(keys, []string{"unreadable"}), "the dead letters are %v (%v)", keys, err)
	})

	harness.Must(t, app.admin.Messages(t.Context(), "confirmations", func(r *driver.Received) {
		if want := `{"status":"confirmed","order":{"id":"` + r.Key + `","price":9.99}}`; string(r.Body) != want {
			t.Errorf("a confirmation is %s, want %s", r.Body, want)
		}
	}))
}

func startExampleService(t *testing.T, nameServer string) *harness.Process {
	dir := t.TempDir()
	harness.Must(t, os.CopyFS(dir, os.DirFS("../../docs/examples/service")))
	env := append(os.Environ(), harness.QuickClientJVM())

	maven := exec.Command("mvn", "-B", "-q", "-f", dir, "package")
	maven.Env = env
	if build := harness.Start(t, maven); build.Wait() != nil {
		t.Fatalf("the build has failed:\n%s", build.Output)
	}

	java := exec.Command("java", "-Duser.home="+dir, "-jar", filepath.Join(dir, "target", "order-service.jar"),
		"--rocketmq.name-server="+nameServer, "--rocketmq.producer.send-message-timeout=60000", "--server.port=0")
	java.Env = env
	return harness.Start(t, java)
}
