package rocketmq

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

	codes := responseCodes(t)
	found := 0
	for _, file := range []string{"send/send.go", "put/writer.go", "txn/service.go"} {
		tree := parse(t, "../../../../refbroker/internal/broker/"+file)
		ast.Inspect(tree, func(n ast.Node) bool {
			ret, ok := n.(*ast.ReturnStmt)
			if !ok || len(ret.Results) != 2 {
				return true
			}

			code := responseCode(codes, ret.Results[0])
			text := literals(ret.Results[1])
			if code <= 0 || text == "" { // success, or the text of an error
				return true
			}

			found++
			inGeneral := code == 17 || code == 26 || code == 29 // these mean one thing whatever the remark
			if findExplanation(code, text) == nil && !inGeneral {
				t.Errorf("%s: %d %q is in no row of the table", file, code, text)
			}

			return true
		})
	}

	if found < 20 {
		t.Errorf("only %d refusals were found in the source", found)
	}

	busy := regexp.MustCompile(`(?i)remark\w+ += "([^"]+)"`)
	for _, file := range []string{"internal/broker/put/writer.go", "remoting/remoting.go"} {
		text, err := os.ReadFile(filepath.Join("../../../../refbroker", file))
		if err != nil {
			t.Fatal(err)
		}

		all := busy.FindAllStringSubmatch(string(text), -1)
		if len(all) < 2 {
			t.Errorf("%s has %d remarks of flow control", file, len(all))
		}

		for _, m := range all {
			if findExplanation(2, m[1]) == nil {
				t.Errorf("%s: %q is in no row of the table", file, m[1])
			}
		}
	}
}

func parse(t *testing.T, file string) *ast.File {
	t.Helper()
	tree, err := parser.ParseFile(token.NewFileSet(), file, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	return tree
}

// responseCodes reads the constants RespX of the protocol.
func responseCodes(t *testing.T) map[string]int32 {
	t.Helper()

	text, err := os.ReadFile("../../../../refbroker/protocol/codes.go")
	if err != nil {
		t.Fatal(err)
	}

	all := map[string]int32{}
	for _, m := range regexp.MustCompile(`(Resp\w+) +\w+ = (\d+)`).FindAllStringSubmatch(string(text), -1) {
		n, _ := strconv.Atoi(m[2])
		all[m[1]] = int32(n)
	}

	return all
}

func responseCode(codes map[string]int32, e ast.Expr) int32 {
	if s, ok := e.(*ast.SelectorExpr); ok {
		return codes[s.Sel.Name]
	}
	return 0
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
