package locale

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/grpcapi"
	"rmqbench/workloads/driver/rocketmq"
)

// sourceScan collects the texts in the source of the report packages.
type sourceScan struct {
	t     *testing.T
	set   *token.FileSet
	at    map[string]string // English text → its place
	known map[ast.Node]bool // literals that are translated, or need no translation
}

// otherTexts are the files whose literals are for logs and programs.
var otherTexts = []string{"language.go", "junit.go", "html.go", "palette.go", "svg.go", "chart.go", "generated.go", "server.go"}

// sourceTexts returns the English texts that the source translates, with their positions, and fails for those
// that it does not.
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
	for _, name := range []string{"../internal/doc/run.tmpl", "../internal/doc/parts.tmpl", "../ui/ui.tmpl"} {
		b, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`translate ("[^"]*")`).FindAllStringSubmatch(string(b), -1) {
			s, _ := strconv.Unquote(m[1])
			found.at[s] = name
		}
		if rest := regexp.MustCompile(`(?s)\{\{.*?\}\}|<.*?>`).ReplaceAllString(string(b), ""); hasWords(rest) {
			t.Errorf("%s has text that is not translated: %q", name, strings.Join(strings.Fields(rest), " "))
		}
	}
	for _, d := range results.MetricTable {
		found.at[d.Label] = "results.MetricTable"
	}
	return found.at
}

// collect finds the literals that are passed to translating calls.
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
	case "Errorf", "New", "MustCompile", "i18n.Sprintf": // errors are in zh-cli.json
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

// checkUntranslated finds prose that is not translated, and formats that are not literals.
func (f sourceScan) checkUntranslated(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		if called(n) == "Sprintf" && !f.known[n.Args[0]] {
			f.t.Errorf("%s: the format must be a literal", f.set.Position(n.Pos()))
		}
	case *ast.KeyValueExpr:
		if k, ok := n.Key.(*ast.Ident); ok && slices.Contains(textFields, k.Name) {
			f.within(n.Value)
		}
	}
	s, ok := literal(n)
	if ok && !f.known[n] && forPeople.MatchString(s) && !alike.MatchString(s) {
		f.t.Errorf("%s: %q is not translated", f.set.Position(n.Pos()), s)
	}
	return !ok
}

// forPeople matches a capitalised word, or two words in a row.
var forPeople = regexp.MustCompile(`\b[A-Z][a-z]+\b|\b[a-z]{2,},? [a-z]{2,}\b`)

// textFields are shown to readers, so even a single lower-case word in them needs a translation.
var textFields = []string{"Kind", "Verdict", "Sentence", "Summary", "Footer", "Title", "Lead", "Caveats", "Caption", "Head", "Label", "Value", "Note", "title", "label"}

func (f sourceScan) within(value ast.Expr) {
	ast.Inspect(value, func(n ast.Node) bool {
		if _, ok := n.(*ast.CallExpr); ok {
			return false
		}
		s, ok := literal(n)
		if ok && hasWords(s) {
			f.t.Errorf("%s: %q is not translated", f.set.Position(n.Pos()), s)
		}
		return !ok
	})
}

func called(n *ast.CallExpr) string {
	switch f := n.Fun.(type) {
	case *ast.Ident:
		return f.Name
	case *ast.SelectorExpr:
		if x, ok := f.X.(*ast.Ident); ok && (x.Name == "fmt" || x.Name == "i18n") && f.Sel.Name == "Sprintf" {
			return x.Name + ".Sprintf"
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
var alike = regexp.MustCompile(`^(p\d+(\.\d+)?|GOMAXPROCS|Go|Kafka|ActiveMQ Classic|Artemis|Target|Driver|Version|default|page cache| \(A again\)|<!-- [a-z ]+ -->\n)$`)

func hasWords(s string) bool {
	return !alike.MatchString(s) && regexp.MustCompile(`[A-Za-z]{2}`).MatchString(verb.ReplaceAllString(s, ""))
}

// Every text has a translation with the same arguments, and no translation is unused.
func TestChineseIsComplete(t *testing.T) {
	t.Parallel()
	said, c := sourceTexts(t), chineseCatalog()
	if len(said) < 500 {
		t.Fatalf("only %d texts found", len(said))
	}
	small := map[string]bool{}
	for _, s := range slices.Sorted(maps.Keys(said)) {
		small[strings.ToLower(s)] = true
		f, ok := c.Texts[strings.ToLower(s)]
		if !ok && hasWords(s) {
			t.Errorf("%s: no Chinese for %q", said[s], s)
		}
		if want, got := arguments(s), arguments(f); ok && !slices.Equal(want, got) {
			t.Errorf("%s: %q has the arguments %v, %q %v", said[s], s, want, f, got)
		}
	}
	for english := range c.Texts {
		if !small[english] {
			t.Errorf("no report uses %q", english)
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

// TestChineseRejections checks that every explanation of the RocketMQ drivers is translated, and no other.
func TestChineseRejections(t *testing.T) {
	t.Parallel()
	file, err := parser.ParseFile(token.NewFileSet(), "../../workloads/driver/rocketmq/rejections.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	used := map[string]bool{"overflow": true, "unknown": true}
	ast.Inspect(file, func(n ast.Node) bool {
		if row, ok := n.(*ast.CompositeLit); ok && len(row.Elts) == 6 {
			code, _ := strconv.Atoi(row.Elts[0].(*ast.BasicLit).Value)
			kind, _ := literal(row.Elts[2])
			e, _ := rocketmq.Protocol{}.Explain(int32(code), kind)
			used[e.ID] = true
			if r := Chinese.Rejection(results.Rejection{Explanation: e.ID}); r.Meaning == "" || r.Help == "" {
				t.Errorf("no Chinese for the rejection %q", e.ID)
			}
		}
		return true
	})
	for code := range int32(60_000) {
		if e, ok := (grpcapi.Protocol{}).Explain(code, ""); ok {
			used[e.ID] = true
		}
	}
	if d := cmp.Diff(slices.Sorted(maps.Keys(used)), slices.Sorted(maps.Keys(chineseCatalog().Rejections))); d != "" {
		t.Errorf("rejections (-source +zh.json):\n%s", d)
	}
}

// TestChineseMessages checks that every message code in the source has a translation with the same
// number of arguments, and that no translation is unused.
func TestChineseMessages(t *testing.T) {
	t.Parallel()
	messages, used := chineseCatalog().Messages, map[string]bool{"and": true, "advice": true} // of package i18n
	check := func(n ast.Node) bool {
		var args []ast.Expr
		switch n := n.(type) {
		case *ast.CallExpr:
			if slices.Contains([]string{"Msg", "Errorf", "CodedErrorf", "AddProblem", "Advise"}, called(n)) {
				args = n.Args
			}
		}
		if len(args) < 2 {
			return true
		}
		code, isLiteral := literal(args[0])
		format, hasFormat := literal(args[1])
		if !isLiteral || !hasFormat || strings.ContainsAny(code, " %") { // such as fmt.Errorf
			return true
		}
		used[code] = true
		var want []string
		for i := range strings.Count(strings.ReplaceAll(format, "%%", ""), "%") {
			want = append(want, strconv.Itoa(i+1)+"s")
		}
		if chinese, ok := messages[code]; !ok || !slices.Equal(arguments(chinese), want) {
			t.Errorf("message %s, %q, has the Chinese %q", code, format, chinese)
		}
		return true
	}
	for _, dir := range []string{"results", "workloads", "profiles", "cmd/rmqbench"} {
		err := filepath.WalkDir("../../"+dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err == nil {
				ast.Inspect(file, check)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	for code := range messages {
		if !used[code] {
			t.Errorf("no source uses the message %s", code)
		}
	}
}

func TestMessage(t *testing.T) {
	t.Parallel()
	back := results.Msg("fault.recovered", "%s is back", "broker-a-1")
	for _, c := range []struct {
		m    results.Message
		want string
	}{
		{back, "broker-a-1 已恢复"},
		{results.Msg("step.aborted", "reworded: %s", back), "压测中断：broker-a-1 已恢复"},
		{results.Msg("rewind.done", "reset to %s in %d queues", results.Msg("rewind.last", "the end"), 8), "8 个队列已重置到末尾"},
		{results.Msg("clock.stepped", "stepped by %s", "1s").Advise("advice.dedicated", "x"), "本机时钟跳变，最多 1s。请使用独占 CPU 的机器"},
		{results.MessageOf(results.Errorf("target.stopFailed", "stopping: %w", errors.New("exit\x1b 1"))), "停止目标时出错：exit? 1"},
		{results.MessageOf(i18n.Errorf("%w | %w", i18n.Errorf("topic %s is not used", "a"), io.EOF)), "Topic a 没有被使用 | EOF"},
		{i18n.Sprintf("%d errors in %s; nothing was started.", 2, i18n.Sprintf("the workload")), "场景中有 2 个错误；没有启动任何内容。"},
		{results.Message{Code: "%[1]s%[1]s", Args: []results.Message{back, back}, Text: "x"}, "x"},
		{results.Term("slave of broker-a"), "broker-a 从节点"},
		{results.Term("log of controller-1"), "controller-1 日志"},
		{results.Message{Text: back.Text}, back.Text},                  // an older run
		{results.Message{Code: "newer", Text: back.Text}, back.Text},   // a newer run
		{results.Message{Code: back.Code, Text: back.Text}, back.Text}, // a damaged run
	} {
		if got := Chinese.Message(c.m); got != c.want {
			t.Errorf("%q: got %q, want %q", c.m, got, c.want)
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
		results.KindEarly, results.KindNotReplayed, "failed (kind not known)", faults.Master,
	}
	for _, a := range faults.Actions() {
		if a.Kind() != faults.Repair {
			words = append(words, string(a))
		}
	}
	for o := range driver.NumOutcomes {
		if name := o.String(); name == strings.ToLower(name) && o != driver.Rejected { // which has the name of its code
			words = append(words, name)
		}
	}
	for _, w := range words {
		if Chinese.Term(w) == w {
			t.Errorf("no Chinese for %q", w)
		}
	}
}

// TestChineseKeysAreUnique refuses two translations of one text.
func TestChineseKeysAreUnique(t *testing.T) {
	t.Parallel()
	seen := map[string]string{}
	for english, f := range parseChinese().Texts {
		k := strings.ToLower(english)
		if before, ok := seen[k]; ok && before != f {
			t.Errorf("%q is %q and %q", english, before, f)
		}
		seen[k] = f
	}
}
