//go:build e2e

package runner

import (
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
	"rmqbench/workloads/internal/overrides"
	"rmqbench/workloads/language"

	"rmqbench/refbroker"
)

func TestOtherSystemAtWrongPort(t *testing.T) {
	t.Parallel()

	server := httptest.NewServer(nil)
	defer server.Close()

	address := server.Listener.Addr().String()
	job, err := Prepare(t.Context(), Options{
		Workload: "quick", Profile: "artemis-external", Set: settingtest.Flags("endpoint=" + address), Out: t.TempDir(),
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := job.Run(t.Context(), nil); err == nil || !strings.Contains(err.Error(), address+" accepts connections") {
		t.Errorf("got %v", err)
	}
}

// The coordinator takes the secret key from its environment, and resolves the driver. Its errors keep their class.
func TestRemoteCredentialsAndDriver(t *testing.T) {
	rig := newRemoteRig(t, refbroker.Config{Proxy: true, Broker: map[string]string{
		"authenticationEnabled": "true", "initAuthenticationUser": `{"username":"bench","password":"hush-hush"}`,
		"innerClientAuthenticationCredentials": `{"accessKey":"bench","secretKey":"hush-hush"}`,
	}})
	o := rig.options(t, "duration: 100ms")
	o.Driver, o.Set = AutoDriver, append(o.Set,
		settingtest.Flags("accessKey=bench", "secretKey=hush-hush", "endpoint="+rig.cluster.Proxy())...)
	job := must(Prepare(t.Context(), o))
	rec, err := job.Run(t.Context(), nil)
	if rec != nil || !errors.Is(err, ErrUsage) || !strings.HasSuffix(err.Error(), "logs are in "+o.Out) {
		t.Errorf("without the secret: %v", err)
	}

	for name, value := range rig.Secrets() {
		t.Setenv(name, value)
	}

	if rec, err = job.WithOut(t.TempDir()).Run(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	if job.Options.Driver != DefaultDriver || rec.Run.DriverLabel() != "wire (gRPC)" || rec.Run.Ledger.Acked == 0 {
		t.Errorf("the guess was %s, the driver %s; %+v", job.Options.Driver, rec.Run.DriverLabel(), rec.Run.Ledger)
	}
}

func TestLibrarySettings(t *testing.T) {
	t.Parallel()

	all := slices.DeleteFunc(profiles.Library(), (*profiles.Profile).HasJavaNodes)
	for _, entry := range language.Library() {
		plan := must(language.Load(entry.Name, language.Options{}))
		for _, p := range all {
			loader := must(overrides.NewLoader(overrides.Config{Profile: p.Name, GoSchema: cli.Schema{}}))
			if _, err := loader.Check(t.Context(), plan); err != nil {
				t.Errorf("%s on %s: %v", entry.Name, p.Name, err)
			}
		}
	}
}
