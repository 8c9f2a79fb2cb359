package fleet

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/language"
)

func TestRemoteHandshake(t *testing.T) {
	t.Parallel()

	for want, pod := range map[string]func(net.Conn){
		"the image has rmqbench v0.9.0 (abc), but this is": func(stream net.Conn) {
			rpc.New(stream, func(conn *rpc.Conn) {
				versionMethod.Handle(conn, func(context.Context, rpc.None) (results.Tool, error) {
					return results.Tool{Version: "v0.9.0", Commit: "abc"}, nil
				})
			})
		},
		"check that the image has rmqbench": func(stream net.Conn) { _ = stream.Close() }, // it does not know the command
	} {
		stream, podEnd := net.Pipe()
		pod(podEnd)
		remote := NewRemote(1, "rmqbench:1")
		if err := remote.Attach(t.Context(), stream, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		remote.Close()
	}
}

func TestCoordinatorGivesUp(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		stream, podEnd := net.Pipe()
		defer stream.Close()
		if err := ServeCoordinator(t.Context(), podEnd, CoordinatorConfig{Token: "token", Generators: 1}); err == nil ||
			!strings.Contains(err.Error(), "received for 2m0s") {
			t.Error(err)
		}
	})
}

// A job arrives with the contents of its files, and with values that are set to zero.
func TestPackedJob(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := writeFile(t, dir, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	writeFile(t, dir, "body.txt", strings.Repeat("text ", 100))
	writeFile(t, dir, "arrivals.csv", "0\n0.5\n1.25\n")

	workload := writeFile(t, dir, "files.yaml", `
topics: {orders: {}}
producers: {shop: {content: {kind: file, path: body.txt}}, replay: {content: {kind: lines, path: body.txt}}}
consumers: {audit: {}}
phases:
  steady: {duration: 1s, arrivals: {shop: 10/s}, events: [{at: 0s, rewind: {group: audit, offset: 0}}]}
  replay: {duration: 2s, arrivals: {replay: {trace: {file: arrivals.csv}}}}`)

	job := Job{
		Plan:    must(language.Load(workload, language.Options{})),
		Profile: &profiles.Profile{Name: "external", NameServers: []string{"h:1"}, Access: profiles.Access{TLS: true, CA: ca}},
		Driver:  wire.Name,
	}
	var packed packedJob
	if err := errors.Join(json.Unmarshal(must(json.Marshal(must(job.pack()))), &packed), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}

	got := must(packed.unpack(t.TempDir()))
	if must(access.New(got.Profile)).Load.TLS.VerifyConnection == nil {
		t.Error("the authority has not arrived")
	}

	got.Profile.Access.CA = ca // the file has another path now
	if !reflect.DeepEqual(got, job) {
		t.Errorf("got %+v, want %+v", got.Plan, job.Plan)
	}
}

func TestPackedLibrary(t *testing.T) {
	t.Parallel()

	for _, entry := range language.Library() {
		plan := must(language.Load(entry.Name, language.Options{}))
		var packed packedJob
		if err := json.Unmarshal(must(json.Marshal(must(Job{Plan: plan, Profile: new(profiles.Profile)}.pack()))),
			&packed); err != nil {
			t.Fatal(err)
		}
		if got := must(packed.unpack(t.TempDir())).Plan; !reflect.DeepEqual(got, plan) {
			t.Errorf("%s: got %+v, want %+v", entry.Name, got, plan)
		}
	}
}

func TestMirrorSendsOnlyChanges(t *testing.T) {
	t.Parallel()

	source := &mirrorSource{dir: t.TempDir(), sent: map[string]os.FileInfo{}}
	for _, step := range []struct{ run, log, want string }{
		{"one", "a", "[send.hlog=a run.json=one]"}, {"", "abc", "[send.hlog=bc]"}, {"two", "abc", "[run.json=two]"}, {"", "abc", "[]"},
	} {
		if step.run != "" && results.ReplaceFileUnsynced(filepath.Join(source.dir, results.RunFile), []byte(step.run)) != nil {
			t.Fatal(step)
		}

		writeFile(t, source.dir, "send.hlog", step.log)
		var got []string
		for _, c := range must(source.changes()) {
			got = append(got, c.Name+"="+string(c.Data))
		}

		if fmt.Sprint(got) != step.want {
			t.Errorf("got %v, want %s", got, step.want)
		}
	}

	if err := applyChanges(t.TempDir(), []fileChange{{"../outside", []byte("x")}}); err == nil {
		t.Error("a file outside the directory was written")
	}
}

// A generator that is killed cannot remove its files, so none of them may have the key.
func TestPrivateKeyStaysInMemory(t *testing.T) {
	t.Parallel()

	server := httptest.NewTLSServer(nil)
	server.Close()
	key := must(x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey))
	both := writeFile(t, t.TempDir(), "both.pem", string(slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))))
	job := Job{
		Plan:    must(language.Load("smoke", language.Options{})),
		Profile: &profiles.Profile{Access: profiles.Access{TLS: true, Cert: both, Key: both}},
	}

	for _, receiver := range []string{"coordinator", "generator"} {
		var packed packedJob
		sent := must(json.Marshal(must(job.pack())))
		if err := errors.Join(json.Unmarshal(sent, &packed), os.RemoveAll(both)); err != nil {
			t.Fatal(err)
		}

		dir := t.TempDir()
		job = must(packed.unpack(dir))
		for _, file := range must(filepath.Glob(dir + "/*")) {
			if bytes.Contains(must(os.ReadFile(file)), []byte("PRIVATE KEY")) {
				t.Errorf("the %s has written the key to %s", receiver, file)
			}
		}
		if must(access.New(job.Profile)).Load.TLS.GetClientCertificate == nil {
			t.Errorf("the %s has no certificate", receiver)
		}
	}
}
