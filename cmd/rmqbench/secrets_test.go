package main

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"rmqbench/workloads/runner"
)

// In the cases of TestNoSecretInAnyOutput, § stands for the secret and ~ for the directory of the input files. The file
// ~/in has the text of the case.
const (
	externalHead = "name: p\nkind: external\nnamesrv: ['127.0.0.1:1']\n"
	localHead    = "name: p\nkind: go\nnodes: [{name: n, role: namesrv}, {name: b, role: broker, conf: b.conf}, {name: " +
		"x, role: proxy}]\n"
	asProfile = "run smoke --dry-run --profile ~/in"
	inPods    = "run smoke --dry-run --namesrv n:1 --on kubernetes --image i --set accessKey=a"
)

var secretFiles = map[string]string{
	"b.conf": "authenticationEnabled=true\nsecretKy=§\nmetricsGrpcExporterHeader=a:§\nhookAddress=https://u:§@h/?k=§\n",
	"acl.yaml": "name: p\nkind: go\nacl: in\nsettings: {aclEnable: true}\n" +
		"nodes: [{name: n, role: namesrv}, {name: b, role: broker}]",
	"extends.yaml": "extends: in",
	"trace.yaml":   "phases: {p: {duration: 1s, arrivals: {trace: {file: in}}}}",
	"short.yaml":   "# secretKey: §\nlimits: {lateness: 1h}\nphases: {p: {duration: 100ms, arrivals: 50/s}}",
}

var secretCases = []struct{ args, text, want string }{
	{asProfile, externalHead + "secretKy: §", "did you mean secretKey?"},
	{asProfile, externalHead + "secretKy:§\ntls: true", "in:"},
	{asProfile, externalHead + "secretKy §\ntls: true", "in:"},
	{asProfile, externalHead + "secretKy=§\ntls: true", "in:"},
	{asProfile, externalHead + "secretKey: \"§", "in:4"},
	{asProfile, externalHead + "secretKey: *§", "in:4"},
	{asProfile, externalHead + "secretKey: |§", "in:4"},
	{asProfile, externalHead + "secretKey: @§", "in:4"},
	{asProfile, externalHead + "secretKey: {§}", "in:4"},
	{asProfile, externalHead + "secretKey: §: a", "in:4"},
	{asProfile, externalHead + "secretKey: a\nsecretKey: §", "duplicate key"},
	{asProfile, externalHead + "accessKey: a\n  secretKey: §", "in:"},
	{asProfile, "{name: p, kind: extern, secretKey: §}", "did you mean external?"},
	{asProfile, "{name: p, kind: external, secretKy:§}", "in:1"},
	{asProfile, "{name: p, kind: external, secretKey: a,§}", "in:1"},
	{asProfile, externalHead + "endpoint: ['amqp://u:§@h:1']", "cannot have a user"},
	{asProfile, "{driverClass: Other, secretKey: §}", "not for RocketMQ"},
	{asProfile, "{driverClass: RocketMQBenchmarkDriver, namesrvAddr: 'n:1', secretKy: §}", "secretKy"},
	{asProfile, externalHead +
		"nodes:\n- name: b\n  role: broker\n  address: b:1\n  kill: PW=§ sshpass -p § ssh b --token § halt\n" +
		"  start: |\n    curl -u a:§ -H 'Authorization: Bearer §' 'https://u:§@h/?a=§&b=§'; boot", "; boot"},
	{asProfile, "{name: p, system: kafka, kind: java, java: {version: 4.4.0, heap: 1g, options: [-Dpw=§]}, nodes: " +
		"[{name: broker-a, role: broker}]}", "-Dpw="},
	{"run smoke --profile ~/acl.yaml", "accounts:\n- {accessKey: a, secretKy: §}", "secretKy"},
	{"validate ~/in", externalHead + "pass: §", "unknown key"},
	{"validate ~/in --json", "{secretKy: §, seed: x}", "unknown key"},
	{"validate ~/in", "pw §\nseed: 1", "colon is missing"},
	{"validate ~/in", "extends: smoke\nvars: {pw: §}", "not used"},
	{"validate ~/in --set password=§", "extends: smoke\nvars: {password: a}\ndescription: ${password}", "like a secret"},
	{"validate ~/in", "extends: smoke\nbroker: {initAuthenticationUsr: §}", "cannot set"},
	{"validate ~/extends.yaml", "users: [{key: §}]", "unknown key"},
	{"validate ~/in", "§", "must be a mapping"},
	{"validate ~/trace.yaml", "§\n§\n", "not a time"},
	{"validate ~/short.yaml --json --set broker={metricsGrpcExporterTarget:\u00a0'http://§@h'}", "", `"valid":true`},
	{"validate smoke secretKey=§", "", "not valid"},
	{"run smoke --set secretKy=§", "", "secretKy"},
	{"run smoke --json --set sk=§", "", "sk"},
	{"run smoke --set secretKey:§", "", "path=value"},
	{"run smoke --set secretKey§", "", "path=value"},
	{"run smoke --set §", "", "path=value"},
	{"run smoke --set sk§==", "", "path=value"},
	{"run smoke --set sk:§=", "", "path=value"},
	{"run smoke --json --set secrtKey§=", "", "no value"},
	{"run smoke --json --set secretKey§=a", "", "secretKey(hidden)"},
	{"run smoke --set=broker.secretKey§=a", "", "secretKey(hidden)"},
	{"run smoke --set accessKey=a --set tls=true,secretKey=§", "", "true or false"},
	{"compare smoke --vary secretKey§", "", "path=value"},
	{"validate smoke --set secretKey §", "", "path=value"},
	{"validate smoke --set secretKey= §", "", "not valid"},
	{"validate smoke --json sk=§ secretKey§", "", "sk=(hidden)"},
	{"run smoke --secretKey§", "", "unknown flag"},
	{"run smoke ---sk=§", "", "bad flag syntax"},
	{asProfile, externalHead + "secretKey §: a", "in:4"},
	{"validate ~/in --json", "extends: smoke\nsecretKey§: a", "unknown key"},
	{"validate ~/in", "extends: smoke\nsecretKey: {§}", "unknown key"},
	{asProfile, externalHead + "tls: true\n  secretKey §", "in:4"},
	{"run smoke --aa --set sk§", "", "rmqbench compare"},
	{"run smoke --set java.pw=§", "", "unknown key"},
	{"run smoke --set proxy.pw=§", "", "no proxy"},
	{"run smoke --set broker.p-w=§", "", "p-w"},
	{"run smoke --set broker.pw=§", "", "pw"},
	{"run smoke --secret-key=§", "", "unknown flag"},
	{"run smoke -p§", "", "unknown flag"},
	{"run smoke --namesrv u:§,§@h:1", "", "cannot have a user"},
	{"run smoke --set endpoint=https://h:1/?k=§", "", "cannot have a user"},
	{"run smoke --namesrv http://u:§@127.0.0.1:1/list?k=§ --out ~/out/run", "", "the address server http://(hidden)@"},
	{"run smoke --dry-run --namesrv http://u:§@h/list?k=§", "", "http://(hidden)@h/list?(hidden)"},
	{"cleanup --namesrv http://127.0.0.1:1/list?k=§", "", "is not reachable"},
	{"run smoke --namesrv http://u:§@h:x/list?k=§", "", "not a valid URL"},
	{"run smoke --profile ~/in --out ~/out/run",
		"{name: p, kind: external, namesrv: 'http://127.0.0.1:1/list?k=§'}", "not reachable"},
	{"run https://u:§@h/w.yaml?k=§", "", "no workload"},
	{"run smoke --profile kafka-external --endpoint h:1 --set client.pw=§", "", "no option pw"},
	{"run smoke --profile rabbitmq-external --endpoint 127.0.0.1:1 --set accessKey=a --set secretKey=§ --out ~/out/run",
		"", "reachable"},
	{"compare smoke --dry-run --profile kafka-single,kafka-3 --set broker.ssl.key.pasword=§", "", "pasword"},
	{"run smoke --aa --set=broker.x=§", "", "rmqbench compare WORKLOAD"},
	{"run smoke --vary sk=1,§", "", "rmqbench compare WORKLOAD"},
	{"compare smoke --vary sk=§", "", "--vary sk"},
	{"compare smoke --vary sk=§,§", "", "twice"},
	{"cluster up go-single --dir ~/out --set sk=§", "", "--set sk"},
	{inPods + " --set secretKey=§", "", "kind: Secret"},
	{inPods + " --pod-patch ~/in", "spec: {containers: [{name: rmqbench, env: [{name: PW, value: §}]}]}", "name: PW"},
	{"run ~/short.yaml -v --driver wire --profile ~/in --set accessKey=a --out ~/out/run; export ~/out/run --format " +
		"archive --out ~/out/run.tar.zst",
		localHead, "run.tar.zst"},
}

func TestNoSecretInAnyOutput(t *testing.T) {
	t.Parallel()

	const marker = "Zq7marker"
	for i, tt := range secretCases {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			t.Parallel()

			if _, err := exec.LookPath("kubectl"); err != nil && strings.Contains(tt.args, "--pod-patch") {
				t.Skip(err)
			}

			dir := t.TempDir()
			expand := strings.NewReplacer("§", marker, "~", dir, "\u00a0", " ").Replace
			files := maps.Clone(secretFiles)
			files["in"] = tt.text

			for name, text := range files {
				if err := os.WriteFile(filepath.Join(dir, name), []byte(expand(text)), 0o600); err != nil {
					t.Fatal(err)
				}
			}

			output := ""
			for command := range strings.SplitSeq(tt.args, "; ") {
				args := strings.Split(command, " ")
				for i := range args {
					args[i] = expand(args[i])
				}
				stdout, stderr, _ := executeWith(t, map[string]string{runner.SecretKeyEnv: marker}, args...)
				output += stdout + stderr
			}

			if strings.Contains(output, marker) || !strings.Contains(output, tt.want) {
				t.Errorf("%s with %q: want %q and no secret in:\n%s", tt.args, tt.text, tt.want, output)
			}
			if strings.Contains(tt.args, "--out") {
				searchFiles(t, filepath.Join(dir, "out"), marker)
			}
		})
	}
}

func TestGeneratorPodsGetOnlyTheToken(t *testing.T) {
	t.Parallel()

	manifests, _, _ := execute(t, strings.Fields(inPods+" --set secretKey=hush")...)
	generators := manifests[strings.LastIndex(manifests, "\n---")+1:]
	if strings.Contains(generators, "envFrom") || !strings.Contains(generators, "key: "+runner.TokenEnv) {
		t.Errorf("got:\n%s", generators)
	}
}

// searchFiles fails the test if marker is in the name or the content of a file or an archive below dir.
func searchFiles(t *testing.T, dir, marker string) {
	t.Helper()

	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}

		content, err := os.ReadFile(path)
		if err == nil && strings.HasSuffix(path, ".zst") {
			z, _ := zstd.NewReader(nil) // fails only for invalid options
			defer z.Close()
			content, err = z.DecodeAll(content, nil)
		}

		if before, _, found := strings.Cut(path+string(content), marker); found {
			t.Errorf("%s has the secret after %q", path, before[max(0, len(before)-80):])
		}
		return err
	})
	if err != nil {
		t.Error(err)
	}
}
