package locale

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
)

// sourceScan finds untranslated texts in the source of the report packages.
type sourceScan struct {
	t     *testing.T
	set   *token.FileSet
	known map[ast.Node]bool // literals that are translated, or need no translation
}

// otherTexts are the files whose literals are for logs and programs.
var otherTexts = []string{
	"language.go", "catalog.go", "junit.go", "html.go", "palette.go", "svg.go", "chart.go", "generated.go", "server.go",
}

// Every text of a report is passed to a translating call. TestChineseCatalog in cmd/rmqbench checks its entry.
func TestReportsTranslateTheirTexts(t *testing.T) {
	t.Parallel()

	found := sourceScan{t: t, set: token.NewFileSet(), known: map[ast.Node]bool{}}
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
		if rest := regexp.MustCompile(`(?s)\{\{.*?\}\}|<.*?>`).ReplaceAllString(string(b), ""); hasWords(rest) {
			t.Errorf("%s has text that is not translated: %q", name, strings.Join(strings.Fields(rest), " "))
		}
	}

	if len(found.known) < 500 {
		t.Errorf("only %d texts found", len(found.known))
	}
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
	case "Headings", "Noun":
		said = call.Args
	case "Plural":
		said = call.Args[1:]
	case "Errorf", "New", "MustCompile", "i18n.Sprintf", "Coded":
		for _, a := range call.Args {
			f.known[a] = true
		}
	}

	for _, a := range said {
		_, f.known[a] = literal(a)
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
var textFields = []string{
	"Kind", "Verdict", "Sentence", "Summary", "Footer", "Title", "Lead", "Caveats", "Caption", "Head", "Label", "Value",
	"Note", "title", "label",
}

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
var alike = regexp.MustCompile(
	`^(p\d+(\.\d+)?|GOMAXPROCS|Go|Kafka|ActiveMQ Classic|Artemis|Target|Driver|Protocol|Version|default|page cache| \(A ` +
		`again\)|<!-- [a-z ]+ -->\n)$`)

func hasWords(s string) bool {
	return !alike.MatchString(s) && regexp.MustCompile(`[A-Za-z]{2}`).MatchString(i18n.Verb.ReplaceAllString(s, ""))
}
