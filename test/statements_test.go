package test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns is the limit of the linter lll in .golangci.yml. A tab counts as one column.
const maxColumns = 130

// The advice for each kind of statement that does too much at once. No linter of golangci-lint finds the first three.
const (
	hiddenEffect   = "the condition does not use what the initializer sets: give the initializer a line of its own"
	longTuple      = "three or more values are assigned at once: assign them one by one"
	mixedOperators = "&& and || are mixed: add parentheses, or name the parts of the condition"
	longLine       = "the line is too long: wrap it"
)

// TestStatementsDoOneThing enforces "Statements" in docs/internals/contributing.md. Tests are exempt, and so is generated code.
func TestStatementsDoOneThing(t *testing.T) {
	t.Parallel()

	checked := 0
	for _, file := range tracked(t) {
		if !strings.HasSuffix(file, ".go") || strings.HasSuffix(file, "_test.go") || strings.Contains(file, "/testdata/") {
			continue
		}
		source, err := os.ReadFile(filepath.Join(root(t), file))
		if os.IsNotExist(err) { // deleted, and not yet committed
			continue
		}
		if err != nil {
			t.Fatal(err)
		}

		for _, problem := range findCompressedStatements(t, file, string(source)) {
			t.Error(problem)
		}
		checked++
	}

	if checked == 0 {
		t.Error("no file was checked")
	}
}

func TestCompressedStatementsAreFound(t *testing.T) {
	t.Parallel()

	tests := []struct{ code, want string }{
		{"if n--; done {}", hiddenEffect},
		{"if flush(); done {}", hiddenEffect},
		{"if s.n += 2; t.n > 0 {}", hiddenEffect},
		{"if done {} else if n = 0; failed {}", hiddenEffect},
		{"switch n++; { case done: }", hiddenEffect},
		{"if _, err = f(); err != nil {}", ""},
		{"if s.n++; s.n > 2 {}", ""},
		{"if n := f(); done { g(n) }", ""},
		{"a, b, c := 1, 2, 3", longTuple},
		{"a, b, c := f()", ""},
		{"a, b = b, a", ""},
		{"f(a || b && c)", mixedOperators},
		{"f(a && b || c)", mixedOperators},
		{"f(a || (b && c), a && (b || c))", ""},
		{"// " + strings.Repeat("x", maxColumns-2), longLine},
		{"// " + strings.Repeat("秒", maxColumns-3), ""},
	}

	for _, tt := range tests {
		var want []string
		if tt.want != "" {
			want = []string{"f.go:3: " + tt.want}
		}
		if got := findCompressedStatements(t, "f.go", "package p\nfunc _() {\n"+tt.code+"\n}\n"); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", tt.code, got, want)
		}
	}
}

// findCompressedStatements returns a message for each place in a Go file that breaks a rule.
func findCompressedStatements(t *testing.T, name, source string) (problems []string) {
	positions := token.NewFileSet()
	file, err := parser.ParseFile(positions, name, source, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	if ast.IsGenerated(file) {
		return nil
	}

	report := func(line int, advice string) {
		problems = append(problems, fmt.Sprintf("%s:%d: %s", name, line, advice))
	}
	for node := range ast.Preorder(file) {
		if advice := adviseOn(node); advice != "" {
			report(positions.Position(node.Pos()).Line, advice)
		}
	}
	for i, line := range strings.Split(source, "\n") {
		isExempt := strings.Contains(line, "//nolint:lll") // for a struct tag, which cannot be wrapped
		if utf8.RuneCountInString(line) > maxColumns && !isExempt {
			report(i+1, longLine)
		}
	}

	return problems
}

// adviseOn returns the advice for the rule that node breaks, or "".
func adviseOn(node ast.Node) string {
	switch n := node.(type) {
	case *ast.IfStmt:
		if isUnrelated(n.Init, n.Cond) {
			return hiddenEffect
		}
	case *ast.SwitchStmt:
		if isUnrelated(n.Init, n.Tag) {
			return hiddenEffect
		}
	case *ast.AssignStmt:
		if len(n.Rhs) >= 3 {
			return longTuple
		}
	case *ast.BinaryExpr:
		if n.Op == token.LOR && slices.ContainsFunc([]ast.Expr{n.X, n.Y}, isConjunction) {
			return mixedOperators
		}
	}

	return ""
}

func isConjunction(e ast.Expr) bool {
	operation, ok := e.(*ast.BinaryExpr)
	return ok && operation.Op == token.LAND
}

// isUnrelated reports whether an initializer has an effect on nothing that the condition reads. Both may be nil. A
// declaration is never unrelated, because its variables exist only for that statement.
func isUnrelated(initializer ast.Stmt, condition ast.Expr) bool {
	changed := map[string]bool{}
	switch s := initializer.(type) {
	case nil:
		return false
	case *ast.IncDecStmt:
		changed[types.ExprString(s.X)] = true
	case *ast.AssignStmt:
		if s.Tok == token.DEFINE {
			return false
		}
		for _, target := range s.Lhs {
			changed[types.ExprString(target)] = true
		}
	}
	if condition == nil {
		return true
	}

	for node := range ast.Preorder(condition) {
		if e, ok := node.(ast.Expr); ok && changed[types.ExprString(e)] {
			return false
		}
	}
	return true
}
