package runner

import (
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/secret"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/results"
	"rmqbench/workloads/internal/inforce"
)

// prepareSmoke prepares a run of smoke.yaml with a secret key.
func prepareSmoke(t *testing.T, secret, profile, driver string, set ...string) (*Job, error) {
	return Prepare(t.Context(), Options{
		Workload: "smoke.yaml", Profile: profile, Driver: driver, Set: settingtest.Flags(set...), Credentials: Credentials{
			SecretKey: secret,
		},
		Console: asCommand,
	})
}

// writeCertificate returns the path of a valid PEM file.
func writeCertificate(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()

	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	return writeFile(t, t.TempDir(), "ca.pem", string(text))
}

// Inconsistent credentials and TLS settings are rejected by Prepare.
func TestAccess(t *testing.T) {
	t.Parallel()

	noCA := "tlsCA=" + writeFile(t, t.TempDir(), "ca.pem", "nothing")
	withCA := "tlsCA=" + writeCertificate(t)
	const at, user, guarded = "namesrv=h:1", "accessKey=bench", "broker.authenticationEnabled=true"
	tests := []struct {
		secret, profile, driver string
		set                     []string
		want                    string // in the error; none when empty
		signs, encrypts         bool
	}{
		{"", "external", "wire", []string{at}, "", false, false},
		{"hush", "external", "wire", []string{at}, "", false, false}, // a secret key without a user is ignored
		{"hush", "external", "client-go", []string{at, user}, "", true, false},
		{"", "external", "wire", []string{at, user, "secretKey=hush", "tls=true"}, "", true, true},
		{"", "external", "wire", []string{at, user},
			"the secret key of bench is missing: put it into the environment variable RMQBENCH_SECRET_KEY", false, false},
		{"", "external", "wire", []string{at, "secretKey=hush"}, "add --set accessKey=NAME", false, false},
		{"hush", "java-single", "wire", []string{guarded}, "add --set accessKey=NAME", false, false},
		{"hush", "java-single", "wire", []string{guarded, user}, "", true, false},
		{"", "external", "wire", []string{at, noCA}, "add --set tls=true", false, false},
		{"", "external", "wire", []string{at, noCA, "tls=true"}, "contains no PEM certificate", false, false},
		{"", "external", "client-go", []string{at, withCA, "tls=true"}, "the driver client-go does not verify certificates",
			false, false},
	}
	for _, tt := range tests {
		j, err := prepareSmoke(t, tt.secret, tt.profile, tt.driver, tt.set...)
		switch {
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "hush")):
			t.Errorf("%v: %v", tt.set, err)
		case tt.want == "" && err != nil:
			t.Errorf("%v: %v", tt.set, err)
		case tt.want == "" && ((j.access.Load.Credentials != nil) != tt.signs || (j.access.Load.TLS != nil) != tt.encrypts):
			t.Errorf("%v: %+v", tt.set, j.access)
		case (tt.signs && j.access.Load.Credentials.AccessKey != "bench") ||
			(tt.signs && j.access.Load.Credentials.SecretKey != "hush"):
			t.Errorf("%v: signed by %+v", tt.set, j.access.Load.Credentials)
		}
	}
}

// An invalid frame limit in the environment is a usage error.
func TestWrongFrameLimit(t *testing.T) {
	t.Setenv("JAVA_OPT", "-Dcom.rocketmq.remoting.frameMaxLength=1")
	_, err := prepareSmoke(t, "", "external", "wire", "namesrv=h:1")
	if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), "frameMaxLength=1 in JAVA_OPT") {
		t.Errorf("%v", err)
	}
}

// A record has no secrets. A series can be resumed regardless, also with another maxDisk.
func TestRecordWithoutSecrets(t *testing.T) {
	t.Parallel()

	sets := []string{"namesrv=h:1", "accessKey=bench", "secretKey=hush", "tls=true"}
	j, err := prepareSmoke(t, "", "external", "wire", sets...)
	if err != nil {
		t.Fatal(err)
	}

	text, err := results.Encode(j.Describe())
	if err != nil || strings.Contains(string(text), "hush") {
		t.Errorf("%v: %s", err, text)
	}

	var kept results.Run
	if err := results.Decode(text, &kept); err != nil {
		t.Fatal(err)
	}

	again, err := prepareSmoke(t, "hush", "external", "wire", sets[0], sets[1], sets[3], "maxDisk=90%")
	if err != nil {
		t.Fatal(err)
	}
	if why := SeriesDiff(again.Describe(), &kept).Text; why != "" {
		t.Errorf("with the secret key from the environment it is another series: it differs in %s", why)
	}

	running := inforce.Cluster{Profile: j.Profile, Written: map[string]string{"initAuthenticationUser": "hush"}}
	all := inforce.Started{Cluster: running}.RecordedSettings()
	if all["tls"] != "true" || all["accessKey"] != secret.Concealed || all["initAuthenticationUser"] != secret.Concealed {
		t.Errorf("the report has %v", all)
	}
}

func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// The admin user of a driver file signs admin requests only, and none in client-only mode.
func TestAdminUser(t *testing.T) {
	t.Parallel()

	file := filepath.Join(t.TempDir(), "driver.yaml")
	text := "{driverClass: RocketMQ5BenchmarkDriver, namesrvAddr: 'h:1', grpcEndpoint: '127.0.0.1:1', " +
		"accessKey: app, secretKey: a, adminAccessKey: root, adminSecretKey: b}"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for provision, admin := range map[string]string{"true": "root", "false": "app"} {
		j, err := Prepare(t.Context(),
			Options{Workload: "quick", Profile: file, Driver: "wire", Set: settingtest.Flags("provision=" + provision)})
		if err != nil {
			t.Fatal(err)
		}
		if got := j.access.Admin.Credentials.AccessKey; got != admin || j.access.Load.Credentials.AccessKey != "app" {
			t.Errorf("provision=%s: the admin is %s, the load's user %s", provision, got, j.access.Load.Credentials.AccessKey)
		}
	}
}
