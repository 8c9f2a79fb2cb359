package rocketmq

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Each remark that brokers give has the kind that it should have, and each row
// of the table has a remark that it is there for.
func TestKinds(t *testing.T) {
	t.Parallel()

	text, err := os.ReadFile("testdata/rejections.tsv")
	if err != nil {
		t.Fatal(err)
	}

	hit := map[*explanation]bool{}
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}

		f := strings.SplitN(strings.TrimRight(line, "\n"), "\t", 3)
		n, err := strconv.Atoi(f[0])
		if err != nil || len(f) != 3 {
			t.Fatalf("bad line %q", line)
		}

		code := int32(n)
		if got := (Explainer{}).RejectionKind(code, f[2]); got != f[1] {
			t.Errorf("%d %q: kind %q, want %q", code, f[2], got, f[1])
		}

		row := findExplanation(code, f[2])
		if row == nil {
			row = &explanations[slices.IndexFunc(explanations, func(e explanation) bool { return e.code == code && e.words == "" })]
		}

		hit[row] = true
		if e, ok := (Explainer{}).Explain(code, f[1]); !ok || e.Meaning == "" || e.Help == "" {
			t.Errorf("%d %q: explained by %q and %q", code, f[2], e.Meaning, e.Help)
		}
	}

	for i := range explanations {
		if e := &explanations[i]; !hit[e] {
			t.Errorf("row %d %q has no remark in testdata/rejections.tsv", e.code, e.words)
		}
	}
}

func TestUnknownKinds(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		code int32
		text string
		want string
	}{
		{2, "[NEW_PROTECTION]broker busy", "[NEW_PROTECTION]"},
		{99, "[A1]", "[A1]"},
		{1, "topic[orders-7] not good", ""},
		{1, "[orders-7] not good", ""},
		{1, "[" + strings.Repeat("A", maxKind) + "]", ""},
		{1, "[]", ""}, {1, "[", ""}, {1, "", ""},
	} {
		if got := (Explainer{}).RejectionKind(tt.code, tt.text); got != tt.want {
			t.Errorf("%d %q: %q, want %q", tt.code, tt.text, got, tt.want)
		}
	}

	if e, ok := (Explainer{}).Explain(99, "[A1]"); ok {
		t.Errorf("an unknown code is explained by %+v", e)
	}
	if e, _ := (Explainer{}).Explain(2, "[NEW_PROTECTION]"); !strings.Contains(e.Meaning, "busy") {
		t.Errorf("an unknown word of a known code: %+v", e)
	}
}

// Every rejection of a send or a transaction's end in refbroker is in the table. The remarks are read from its
// source.
func TestRefbrokerRejections(t *testing.T) {
	t.Parallel()

	codes := constants(t, "protocol")
	found := 0
	for _, file := range []string{"send/send.go", "put/writer.go", "txn/service.go"} {
		for _, n := range sourceNodes(t, "internal/broker/"+file) {
			ret, ok := n.(*ast.ReturnStmt)
			if !ok || len(ret.Results) != 2 {
				continue
			}

			code := responseCode(codes, ret.Results[0])
			text := literals(ret.Results[1])
			if code <= 0 || text == "" { // success, or the text of an error
				continue
			}

			found++
			inGeneral := code == 17 || code == 26 || code == 29 // these mean one thing whatever the remark
			if findExplanation(code, text) == nil && !inGeneral {
				t.Errorf("%s: %d %q is in no row of the table", file, code, text)
			}
		}
	}

	if found < 20 {
		t.Errorf("only %d refusals were found in the source", found)
	}

	for _, dir := range []string{"internal/broker/put", "remoting"} {
		found := 0
		for name, value := range constants(t, dir) {
			if !strings.HasPrefix(strings.ToLower(name), "remark") {
				continue
			}

			found++
			if remark := literals(value); findExplanation(2, remark) == nil {
				t.Errorf("%s: %q is in no row of the table", dir, remark)
			}
		}

		if found < 2 {
			t.Errorf("%s has %d remarks of flow control", dir, found)
		}
	}
}

// sourceNodes returns all nodes of the files of refbroker that match a pattern, without tests.
func sourceNodes(t *testing.T, pattern string) (all []ast.Node) {
	t.Helper()

	files, _ := filepath.Glob(filepath.Join("../../../../refbroker", pattern)) // the pattern is valid
	for _, file := range slices.DeleteFunc(files, func(file string) bool { return strings.HasSuffix(file, "_test.go") }) {
		tree, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		all = slices.AppendSeq(all, ast.Preorder(tree))
	}

	return all
}

// constants returns the expressions of a package's constants and variables by their names.
func constants(t *testing.T, dir string) map[string]ast.Expr {
	t.Helper()

	all := map[string]ast.Expr{}
	for _, n := range sourceNodes(t, dir+"/*.go") {
		if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
			all[spec.Names[0].Name] = spec.Values[0]
		}
	}

	return all
}

// responseCode returns the value of an expression such as protocol.RespSystemBusy, and 0 for any other.
func responseCode(codes map[string]ast.Expr, e ast.Expr) int32 {
	name, ok := e.(*ast.SelectorExpr)
	if !ok || !strings.HasPrefix(name.Sel.Name, "Resp") {
		return 0
	}

	code, _ := strconv.Atoi(types.ExprString(codes[name.Sel.Name]))
	return int32(code)
}

// literals joins the string literals of an expression. IllegalMessageRemark stands for its text.
func literals(e ast.Expr) string {
	var text strings.Builder
	ast.Inspect(e, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			if s, err := strconv.Unquote(n.Value); err == nil {
				text.WriteString(s)
			}
		case *ast.Ident:
			if n.Name == "IllegalMessageRemark" {
				text.WriteString("the message is illegal, maybe msg body")
			}
		}

		return true
	})
	return text.String()
}
