package locale

import (
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// sourceScan are what the source of this package says.
type sourceScan struct {
	t     *testing.T
	set   *token.FileSet
	at    map[string]string // English text → its place
	known map[ast.Node]bool // literals that are said, or are no text of a report
}

// otherTexts are files without a text of a report: theirs are for logs and programs, or no words.
var otherTexts = []string{"language.go", "live.go", "junit.go", "html.go", "svg.go", "chart.go", "generated.go"}

// sourceTexts returns the English texts that the source says, with the place of each, and
// refuses those that it writes without saying them.
func sourceTexts(t *testing.T) map[string]string {
	t.Helper()
	found := sourceScan{t: t, set: token.NewFileSet(), at: map[string]string{}, known: map[ast.Node]bool{}}
	var sources []string
	for _, pattern := range []string{"../*.go", "../*/*.go", "../internal/*/*.go"} {
		names, _ := filepath.Glob(pattern) // only fails on a bad pattern
		sources = append(sources, names...)
	}
	for _, name := range sources {
		if dir := filepath.Base(filepath.Dir(name)); strings.HasSuffix(name, "_test.go") || dir == "stats" || dir == "reporttest" {
			continue
		}
		file, err := parser.ParseFile(found.set, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, found.collect)
		if !slices.Contains(otherTexts, filepath.Base(name)) {
			ast.Inspect(file, found.checkUntranslated)
		}
	}
	for _, name := range []string{"run.tmpl", "parts.tmpl"} {
		b, err := os.ReadFile("../internal/doc/" + name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`say ("[^"]*")`).FindAllStringSubmatch(string(b), -1) {
			s, _ := strconv.Unquote(m[1])
			found.at[s] = name
		}
		if rest := regexp.MustCompile(`(?s)\{\{.*?\}\}|<.*?>`).ReplaceAllString(string(b), ""); hasWords(rest) {
			t.Errorf("%s has text that is not said: %q", name, strings.Join(strings.Fields(rest), " "))
		}
	}
	return found.at
}

// collect finds the texts of the calls that say them.
func (f sourceScan) collect(n ast.Node) bool {
	call, ok := n.(*ast.CallExpr)
	if !ok {
		return true
	}
	var said []ast.Expr
	switch called(call) {
	case "Sprintf":
		said = call.Args[:1]
	case "Headings":
		said = call.Args
	case "Plural":
		said = call.Args[1:]
	case "Errorf", "New", "MustCompile": // errors are in English
		for _, a := range call.Args {
			f.known[a] = true
		}
	}
	for _, a := range said {
		s, ok := literal(a)
		if !ok {
			continue
		}
		f.known[a] = true
		if called(call) == "Plural" {
			s = "%s " + s
			f.at[s+"s"] = f.set.Position(a.Pos()).String()
		}
		f.at[s] = f.set.Position(a.Pos()).String()
	}
	return true
}

// checkUntranslated finds texts for people that nobody says, and calls whose text is not written in them.
func (f sourceScan) checkUntranslated(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		if called(n) == "Sprintf" && !f.known[n.Args[0]] {
			f.t.Errorf("%s: say wants the text itself", f.set.Position(n.Pos()))
		}
	case *ast.KeyValueExpr:
		if k, ok := n.Key.(*ast.Ident); ok && slices.Contains(textFields, k.Name) {
			f.within(n.Value)
		}
	}
	s, ok := literal(n)
	if ok && !f.known[n] && forPeople.MatchString(s) && !alike.MatchString(s) {
		f.t.Errorf("%s: %q is not said", f.set.Position(n.Pos()), s)
	}
	return !ok
}

// forPeople is a word with a capital, or two words side by side.
var forPeople = regexp.MustCompile(`\b[A-Z][a-z]+\b|\b[a-z]{2,},? [a-z]{2,}\b`)

// textFields are what people read: there, a single small word is a text too.
var textFields = []string{"Kind", "Verdict", "Sentence", "Summary", "Footer", "Title", "Lead", "Caveats", "Caption", "Head", "Label", "Value", "Note", "title", "label"}

func (f sourceScan) within(value ast.Expr) {
	ast.Inspect(value, func(n ast.Node) bool {
		if _, ok := n.(*ast.CallExpr); ok {
			return false
		}
		s, ok := literal(n)
		if ok && hasWords(s) {
			f.t.Errorf("%s: %q is not said", f.set.Position(n.Pos()), s)
		}
		return !ok
	})
}

func called(n *ast.CallExpr) string {
	switch f := n.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		if x, ok := f.X.(*ast.Ident); ok && x.Name == "fmt" && f.Sel.Name == "Sprintf" {
			return "fmt.Sprintf"
		}
		return f.Sel.Name
	}
	return ""
}

// literal returns the value of a string, written in one piece or in several.
func literal(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(n.Value)
		return s, err == nil && n.Kind == token.STRING
	case *ast.BinaryExpr:
		a, left := literal(n.X)
		b, right := literal(n.Y)
		return a + b, left && right
	}
	return "", false
}

// alike are names that are the same in every language, and keys.
var alike = regexp.MustCompile(`^(p\d+(\.\d+)?|GOMAXPROCS|Go|Target|Driver|Version|default|page cache| \(A again\)|<!-- [a-z ]+ -->\n)$`)

func hasWords(s string) bool {
	return !alike.MatchString(s) && regexp.MustCompile(`[A-Za-z]{2}`).MatchString(verb.ReplaceAllString(s, ""))
}

// TestChineseIsComplete finds each text of the source that has no Chinese, Chinese that has other
// arguments than the English, and Chinese that nobody says any more.
func TestChineseIsComplete(t *testing.T) {
	t.Parallel()
	said, c := sourceTexts(t), chineseCatalog()
	if len(said) < 500 {
		t.Fatalf("only %d texts found", len(said))
	}
	small := map[string]bool{}
	for _, s := range slices.Sorted(maps.Keys(said)) {
		small[strings.ToLower(s)] = true
		f, ok := c.texts[strings.ToLower(s)]
		if !ok && hasWords(s) {
			t.Errorf("%s: no Chinese for %q", said[s], s)
		}
		if want, got := arguments(s), arguments(f); ok && !slices.Equal(want, got) {
			t.Errorf("%s: %q has the arguments %v, %q %v", said[s], s, want, f, got)
		}
	}
	for _, m := range []map[string]string{chineseFile().Texts} {
		for english := range m {
			if !small[strings.ToLower(english)] {
				t.Errorf("nobody says %q", english)
			}
		}
	}
	for english, f := range chineseFile().Stored {
		if want, got := arguments(english), arguments(f); !slices.Equal(want, got) {
			t.Errorf("%q has the arguments %v, %q %v", english, want, f, got)
		}
	}
}

var verb = regexp.MustCompile(`%(?:\[(\d)\])?([a-z%])`)

// arguments returns the arguments that a format has, each with its verb: "1s", "2d".
func arguments(format string) []string {
	var out []string
	next := 0
	for _, m := range verb.FindAllStringSubmatch(format, -1) {
		if m[2] == "%" {
			continue
		}
		if next++; m[1] != "" {
			next, _ = strconv.Atoi(m[1]) // the verbs after it go on from there
		}
		out = append(out, strconv.Itoa(next)+m[2])
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// TestChineseRefusals holds the explanations that the load engine has of
// refusals to their Chinese; it reads them from their source, for a report knows
// results alone.
func TestChineseRefusals(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "../../workloads/driver/rocketmq/rejections.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	known := 0
	ast.Inspect(file, func(n ast.Node) bool {
		row, ok := n.(*ast.CompositeLit)
		if !ok || len(row.Elts) != 6 {
			return true
		}
		for _, i := range []int{3, 5} { // meaning and help
			if s, ok := literal(row.Elts[i]); ok && s != "" {
				known++
				if Chinese.Translate(s) == s {
					t.Errorf("no Chinese for %q", s)
				}
			}
		}
		return true
	})
	if known < 50 {
		t.Errorf("only %d texts found", known)
	}
}

// TestChineseProblems holds what package results says of damaged files to its Chinese.
func TestChineseProblems(t *testing.T) {
	t.Parallel()
	storedIn(t, "../../results/*.go", "AddProblem", 8, func(format string) string { return verb.ReplaceAllString(format, "x") })
}

// TestChineseRecorded holds the sentences that package load writes into the record of a run to
// their Chinese.
func TestChineseRecorded(t *testing.T) {
	t.Parallel()
	verbs := regexp.MustCompile(`%[-+.0-9]*[a-z]`)
	parts := regexp.MustCompile(`%s[a-z]| $`) // a sentence with a place for another part, and such a part
	storedIn(t, "../../workloads/load/*.go", "fmt.Sprintf", 20, func(format string) string {
		s := strings.ReplaceAll(verbs.ReplaceAllString(format, "x"), "%%", "%")
		if parts.MatchString(format) || !forPeople.MatchString(s) {
			return ""
		}
		switch s[0] { // these follow on something else
		case ';':
			s = "x is back" + s
		case ' ':
			s = "x" + s
		}
		return s
	})
}

// storedIn checks that there is Chinese for the formats with which a function is called in some
// source files. example returns a sentence made with a format, "" if the format makes none.
func storedIn(t *testing.T, files, function string, least int, example func(format string) string) {
	t.Helper()
	sources, _ := filepath.Glob(files) // only fails on a bad pattern
	known := 0
	for _, name := range sources {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || called(call) != function {
				return true
			}
			format, _ := literal(call.Args[0])
			s := example(format)
			if s == "" {
				return true
			}
			known++
			if Chinese.Translate(s) == s {
				t.Errorf("%s: no Chinese for %q", name, s)
			}
			return true
		})
	}
	if known < least {
		t.Errorf("only %d texts found", known)
	}
}

func TestChineseStored(t *testing.T) {
	t.Parallel()
	for english, want := range map[string]string{
		"Broker-a-1 is back.": "Broker-a-1 已恢复。",
		"No replica takes over from a master on go-single, so its faults only show how long it was away: choose a target with controllers, such as go-controller, to see a failover.":              "go-single 上没有节点会接替主节点，故障结果反映的是它离线的时长。如需观察主从切换，请选择带 Controller 的目标，例如 go-controller。",
		"12 of 3400 messages (0.35%) were never sent because every slot in flight was taken (limit 0.10%): raise maxInFlight, or lower the rate that this target cannot take":                      "3400 条消息中有 12 条（0.35%）因在途请求已满而没有发出（上限 0.10%）。请调大 maxInFlight，或降低目标承受不了的速率",
		"The generator could not keep its schedule: 1% of the messages left more than 11ms late, the worst 90ms (limit 10ms): lower the rate, use --driver wire, or leave it more of the machine.": "压测端跟不上发送计划：1% 的消息滞后超过 11ms，最多 90ms（上限 10ms）。请降低速率、改用 --driver wire，或给压测端留出更多资源。",
		"the generator could not keep its schedule: 1% of the messages left more than 11ms late, the worst 90ms (limit 10ms)":                                                                      "压测端跟不上发送计划：1% 的消息滞后超过 11ms，最多 90ms（上限 10ms）",
		"The run was stopped after 12.3s: interrupted by Ctrl-C; what was measured until then is kept.":                                                                                            "压测进行 12.3s 后停止：被 Ctrl-C 中断。此前的测量已保留。",
		"What the workload was to do did not happen: kill of master of broker-a at 5s: no such node":                                                                                               "场景中的操作没有完成：强杀 broker-a 主节点（5s）：no such node",
		"2 shards are missing of 4 (0, 3): the load was not whole; merge again with the run of each":                                                                                               "共 4 个压测端，缺少 2 个（0, 3）：负载不完整，请补齐后重新合并",
		"shards 0, 1: broker-a-1 is back": "压测端 0, 1：broker-a-1 已恢复", "set to 5m0s before in 8 queues": "8 个队列已重置到 5m0s 之前", "set to the first message in 8 queues": "8 个队列已重置到 第一条消息",
		"set to 5m0s before in 1 queue": "1 个队列已重置到 5m0s 之前", "set to the end in 1 queue": "1 个队列已重置到 末尾",
		"5 members, 3 before": "现有 5 个成员，之前 3 个", "the text of the workload: 5e5e here, none there": "场景内容：此处为 5e5e，彼处为 无",
		"rush.lag bounded (it was +120 messages a second (+2.00% of what arrived))": "rush.lag bounded（实测 每秒 +120 条消息（占到达量的 +2.00%））",
		"rush.send.p99 <= 1ms (it was 2ms)":                                         "rush.send.p99 <= 1ms（实测 2ms）",
		"slave of broker-a":                                                         "broker-a 从节点", "any master": "任一主节点", results.StepAgain: "再次中断",
		"log of controller-1": "controller-1 日志", "kill controller leader": "强杀 Controller Leader", "takes no message for 4s": "4s 内不取消息", "stopping the target: exit status 1": "停止目标时出错：exit status 1", "nobody knows this": "nobody knows this", "timeout": "超时",
		"Before 2 of 10 runs the machine was busy with something else for more than 30s.": "10 次运行中，有 2 次之前机器忙于其他任务超过 30s。",
	} {
		if got := Chinese.Translate(english); got != want {
			t.Errorf("%q: got %q, want %q", english, got, want)
		}
	}
}

// TestChineseWords: the single words that runs are stored with have their Chinese too.
func TestChineseWords(t *testing.T) {
	t.Parallel()
	words := []string{
		results.StepSilent, results.StepDetected, results.StepElected, results.StepSwitched, results.StepPublished, results.StepServed, results.StepLearned,
		results.StepAcknowledged, results.StepReadable, results.StepConsumed, results.StepAgain, results.StepLed, "controllers",
		results.KindLost, results.KindDuplicated, results.KindOutOfOrder, results.KindCorrupt, results.KindForeign, results.KindUnsubscribed, results.KindVisible,
		results.KindEarly, results.KindNotReplayed, "failed (kind not known)",
	}
	for _, a := range faults.Actions() {
		if a.Kind() != faults.Repair {
			words = append(words, string(a), string(a)+" master")
		}
	}
	for o := range driver.NumOutcomes {
		if name := o.String(); name == strings.ToLower(name) && o != driver.Rejected { // which has the name of its code
			words = append(words, name)
		}
	}
	for _, w := range words {
		if Chinese.Translate(w) == w {
			t.Errorf("no Chinese for %q", w)
		}
	}
}

// TestChineseKeysAreUnique refuses two translations of one text.
func TestChineseKeysAreUnique(t *testing.T) {
	t.Parallel()
	seen := map[string]string{}
	for _, m := range []map[string]string{chineseFile().Texts, chineseFile().Refusals} {
		for english, f := range m {
			k := strings.ToLower(english)
			if before, ok := seen[k]; ok && before != f {
				t.Errorf("%q is %q and %q", english, before, f)
			}
			seen[k] = f
		}
	}
}
