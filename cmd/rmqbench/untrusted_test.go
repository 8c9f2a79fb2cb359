package main

import (
	"archive/zip"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// expectOutput runs a command line, and checks its exit code and that it prints each of the texts.
func expectOutput(t *testing.T, line string, wantCode int, texts ...string) {
	t.Helper()
	stdout, stderr, code := execute(t, strings.Fields(line)...)
	if code != wantCode || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(stdout+stderr, text) }) {
		t.Errorf("%s: want exit code %d and %q, got %d:\n%s%s", line, wantCode, texts, code, stdout, stderr)
	}
}

func TestWorkloadMayOnlyTuneBrokers(t *testing.T) {
	t.Parallel()

	for _, setting := range []string{
		"storePathBrokerIdentity: /tmp/x", "storePathEpochFile: ../x", "messageStorePlugIn: a.B", "timerStorePath: '${p:-/tmp/x}'",
		"haMasterAddress: 'h:1'", "metricsExporterType: PROM", "listenPort: 8080", "filterServerNums: 1", "brokerClusterName: ../x",
		"fetchNamesrvAddrByAddressServer: true", "authenticationEnabled: false", `deleteWhen: '04\u000aabortFile=/x'`,
	} {
		file := writeYAML(t, "extends: "+writeYAML(t, "extends: smoke\nbroker: {"+setting+"}"))
		for _, profile := range []string{"go-controller", "java-single"} {
			expectOutput(t, "run --dry-run "+file+" --profile "+profile, exitUsage, "a workload cannot set")
		}
	}

	expectOutput(t, "run --dry-run smoke --profile go-controller --set broker.storePathBrokerIdentity=/tmp/x", exitOK)
}

func TestDryRunListsFilesAndCommands(t *testing.T) {
	t.Parallel()

	body := writeYAML(t, "private")
	trace := writeYAML(t, "0.1\n0.2\n")
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(body, link); err != nil {
		t.Fatal(err)
	}

	workload := writeYAML(t, "producers: {p: {content: {kind: file, path: "+link+"}}}\n"+
		"phases: {a: {duration: 1s, arrivals: {trace: {file: "+trace+"}}}, b: {duration: 9s, arrivals: 100/s}}")
	profile := writeYAML(t, externalHead+"nodes: [{name: b, role: broker, address: 'b:1', kill: ./halt b, start: ./boot b}]")

	for _, command := range []string{"validate", "validate --json", "validate smoke"} {
		expectOutput(t, command+" "+workload, exitOK, body, trace)
	}

	dryRun := " --dry-run --profile " + profile + " " + workload
	for _, command := range []string{"run", "run --json", "compare --driver wire,client-go"} {
		expectOutput(t, command+dryRun, exitOK, body, trace, profile, "./halt b", "./boot b")
	}

	// A search on an external cluster refuses a trace of arrivals, which --max-rate cannot limit.
	search := "capacity --max-rate 1000/s --threshold send.p99<=1s --set phases.a.arrivals=10/s"
	expectOutput(t, search+dryRun, exitOK, body, profile, "./halt b", "./boot b")

	expectOutput(t, "run smoke --dry-run --namesrv n:1 --set pods.selector=app=mq", exitOK, "kubectl delete pods --selector=app=mq")
}

// trapPrograms replaces the JDK and the other tools by scripts that fail, and that create the file
// "executed" in the working directory. They allow only `java -version`.
func trapPrograms(t *testing.T) {
	t.Helper()

	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv("JAVA_HOME", "")
	for _, name := range []string{"PATH", "HOME", "XDG_CACHE_HOME"} {
		t.Setenv(name, dir)
	}

	script := "#!/bin/sh\n[ \"$*\" = -version ] && exit\necho $0 >>" + dir + "/executed\nexit 1\n"
	for _, program := range []string{"java", "javac", "mvn", "kubectl", "hook"} {
		if err := os.WriteFile(program, []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
}

func TestChecksExecuteNothing(t *testing.T) {
	trapPrograms(t)

	var content bytes.Buffer
	jar := filepath.Join(t.TempDir(), "theirs.jar")
	archive := zip.NewWriter(&content)
	_, err := archive.Create("org/apache/rocketmq/client/producer/DefaultMQProducer.class")
	if err := errors.Join(err, archive.Close(), os.WriteFile(jar, content.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}

	lib := filepath.Dir(jar)
	profile := writeYAML(t, externalHead+"client: {jars: "+lib+", retryTimesWhenSendFailed: 1}\n"+
		"nodes: [{name: b, role: broker, address: 'b:1', kill: hook, start: hook}]")
	input := " smoke --driver client-java --profile " + profile

	expectOutput(t, "validate"+input, exitOK)
	for _, command := range []string{"run", "run --json", "compare --aa", "capacity --max-rate 100/s"} {
		expectOutput(t, command+" --dry-run"+input, exitOK, jar)
	}
	expectOutput(t, "run --dry-run --on kubernetes --image i"+input, exitOK, lib)
	expectOutput(t, "run --dry-run smoke --driver client-java --set client.version=5.1.0", exitOK,
		"org.apache.rocketmq:rocketmq-client:5.1.0")
	if programs, err := os.ReadFile("executed"); !os.IsNotExist(err) {
		t.Fatalf("executed: %s (%v)", programs, err)
	}

	// A real run rejects the client before it has a directory, and so before it starts a node.
	expectOutput(t, "run smoke --out out --driver client-java --set client.jars="+lib, exitUsage, "javac")
	if _, err := os.Stat("out"); !os.IsNotExist(err) || !isFile("executed") {
		t.Errorf("the run has begun, or the trap does not work (%v)", err)
	}
}

func TestFilesDoNotReplaceBuiltInNames(t *testing.T) {
	t.Chdir(t.TempDir())

	for name, text := range map[string]string{
		"go-single.yaml": externalHead, "external.yaml": "broken", "smoke.yaml": "phases: {planted: {duration: 1s, arrivals: 1/s}}",
		"a.yaml": "extends: smoke", "b.yaml": "extends: smoke.yaml",
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	expectOutput(t, "run --dry-run smoke", exitOK, "Cluster: go-single, go nodes", "fulfilment")
	expectOutput(t, "run --dry-run a.yaml --namesrv n:1", exitOK, "Cluster: external,", "fulfilment")

	for _, file := range []string{"smoke.yaml", "b.yaml"} {
		expectOutput(t, "run --dry-run --profile go-single.yaml "+file, exitOK, "p (go-single.yaml)", "planted",
			"smoke.yaml is used, not the built-in")
	}
}

func TestInvalidInputIsNoFailureOfTheTarget(t *testing.T) {
	t.Parallel()

	server := remoting.NewServer(remoting.ServerOptions{})
	server.HandleDefault(func(r *remoting.Request) {
		if r.Code != protocol.CodeGetBrokerClusterInfo && r.Code != protocol.CodeGetRouteInfoByTopic {
			r.Error(protocol.RespRequestCodeNotSupported, "no")
			return
		}

		brokers := map[string]protocol.BrokerData{}
		for _, name := range []string{"prod", "staging"} {
			brokers[name] = protocol.BrokerData{Cluster: name, BrokerName: name, BrokerAddrs: map[int64]string{0: r.Conn.Local().String()}}
		}

		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ClusterInfo{BrokerAddrTable: brokers})})
	})

	addr, err := server.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	at := " --namesrv " + addr.String()
	profile := writeYAML(t, externalHead+"cluster: prod\nnodes: [{name: b, role: broker, address: 'b:1'}]")
	for line, want := range map[string]string{
		"run smoke" + at:                      "prod, staging: choose one with --set cluster=NAME",
		"run smoke --set cluster=prd" + at:    "no cluster prd",
		"run smoke --profile " + profile + at: "no broker at b:1",
		"run smoke --data main.go/data":       "writable directory",
	} {
		expectOutput(t, line+" --out "+t.TempDir(), exitUsage, want)
	}
}
