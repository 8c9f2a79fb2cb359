package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

var (
	// verbatim matches what stays as it is in every language: code in quotes, excerpts of files, command lines,
	// and the words of the operating system and of Go's libraries.
	verbatim = regexp.MustCompile(
		"(?m)`[^`\n]*`|'[^'\n]*'|\"[^\"\n]*\"|^ *\\d* \\| .*|^(  |\t).*(rmqbench|date|echo) .*|rmqbench( [!-~]+)+|" +
			`no such file or directory|unexpected end of JSON input|(master|slave) of \S+|cluster up`)
	englishWords = regexp.MustCompile(
		`(?i)(^|[\s：（，；])[a-z]{1,12}[,:]? [a-z]{2,} [a-z]{2,}\b|\b(Usage|Flags|Examples|default|want|unknown)[: ]`)
)

func checkChinese(t *testing.T, args []string, output string) {
	t.Helper()

	if !regexp.MustCompile(`\p{Han}`).MatchString(output) || strings.Contains(output, "%!") {
		t.Errorf("%q: no Chinese, or a wrong format:\n%s", args, output)
	}

	for line := range strings.Lines(verbatim.ReplaceAllString(output, "·")) {
		if englishWords.MatchString(line) {
			t.Errorf("%q: English in %q", args, line)
		}
	}
}

func TestChineseHelp(t *testing.T) {
	t.Parallel()

	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		args := append(strings.Fields(cmd.CommandPath())[1:], "--help", "--lang", "zh")
		stdout, stderr, _ := execute(t, args...)
		checkChinese(t, args, stdout+stderr)
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				visit(sub)
			}
		}
	}

	visit(newRoot(&state{}))
}

// Commands print no English sentence, whether their input is good or bad.
func TestChineseOutput(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	for name, text := range map[string]string{
		"bad.yaml": "name: x y\ntopics: {a: {queues: 0}}\nproducers: {p: {size: 1kb, batch: 2, delay: 1s, tags: [a, a]}}\n" +
			"consumers: {c: {mod: pop}}\nphases: {a: {duration: 5, arrivals: [1], events: [{at: 1s}]}}\n" +
			"thresholds: [b.send.p99 < 1ms, lost =< 0]\n",
		"tab.yaml": "a:\n\tb: c\n", "anchor.yaml": "a: &b c\n", "empty.yaml": "",
		"profile.yaml": "name: p\nkind: go\nnodes: [{name: a, role: brokr}]\nmaxProc: 1\n",
		"run.json":     "{",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	for _, line := range []string{
		"", "list", "version", "help run", "rnu", "help rnu", "completion foo", "completion bash x", "list x", "run", "init",
		"run --rate abc", "run --size 1kb", "run --ui :1", "run --rat 1", "run -x", "run ---x", "run --repeat x",
		"run --repeat 0 smoke", "run --set", "report --json --markdown x",
		"run flashsal", "run smoke --profile go-singel", "run smoke --driver x", "run smoke --generators 0",
		"run smoke --set replicas=0",
		"run smoke --set broker.flushDiskTyp=1", "run smoke --set phases.x.duration=1s", "run pop --driver client-go",
		"run smoke --driver grpc", "run failover --profile go-single --dry-run", "run smoke --namesrv x", "run smoke --set tlsCA=x",
		"run flashsale --dry-run", "compare smoke --driver wire,client-go --dry-run", "capacity smoke --dry-run",
		"validate mixed", "validate retry", "validate rewind", "validate smoke DIR/empty.yaml",
		"validate DIR/bad.yaml", "validate DIR/tab.yaml", "validate DIR/anchor.yaml", "validate smoke --profile DIR/profile.yaml",
		"capacity steady --headroom 99%", "capacity steady --threshold x", "compare smoke", "compare smoke --vary java.heap=x,y",
		"report DIR", "report DIR/none", "report DIR/bad.yaml", "export DIR --format x", "export DIR --percentiles x", "gate DIR",
		"trend DIR", "import smoke", "run smoke --aa", "calibrate --data DIR/none --file DIR/c.json",
		"cluster status --dir DIR", "cluster fault kil a --dir DIR", "cluster fault delay a", "cluster up external --dir DIR",
	} {
		args := strings.Fields(strings.ReplaceAll(line, "DIR", dir))
		if line == "run --set" { // which would take --lang as its value
			args = append([]string{"--lang=zh"}, args...)
		} else {
			args = append(args, "--lang", "zh")
		}
		stdout, stderr, _ := execute(t, args...)
		checkChinese(t, args, stdout+stderr)
	}
}

func TestJSONStaysEnglish(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"list --json", "validate smoke --json --set seed=x", "run flashsale --dry-run --json"} {
		english, _, _ := execute(t, strings.Fields(line)...)
		chinese, _, _ := execute(t, strings.Fields(line+" --lang zh")...)
		if english == "" || english != chinese {
			t.Errorf("%s:\n%s\nbut with --lang zh:\n%s", line, english, chinese)
		}
	}
}
