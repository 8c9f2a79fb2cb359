package protocol

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"strconv"
	"strings"
	"testing"
)

func TestNames(t *testing.T) {
	t.Parallel()

	for want, got := range map[string]string{
		VersionDesc: VersionName(Version), "V4_5_2": VersionName(317), "V4_0_0_SNAPSHOT": VersionName(212), "15": VersionName(15),
		"V3_0_15": VersionName(45), "V3_1_8": VersionName(63), "V3_2_9": VersionName(85), "V3_3_1_SNAPSHOT": VersionName(86),
		"V3_4_9": VersionName(121), "V3_9_9": VersionName(211),
		"SEND_MESSAGE_V2": RequestCode(310).Name(), "4711": RequestCode(4711).Name(),
		"PULL_NOT_FOUND": ResponseCode(19).Name(), "CONTROLLER_NOT_LEADER": ResponseCode(2007).Name(), "-7": ResponseCode(-7).Name(),
	} {
		if got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestCodeNamesAreCurrent compares the output of stringer with the line comments in codes.go.
func TestCodeNamesAreCurrent(t *testing.T) {
	t.Parallel()

	file, err := parser.ParseFile(token.NewFileSet(), "codes.go", nil, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}

	for n := range ast.Preorder(file) {
		spec, ok := n.(*ast.ValueSpec)
		if !ok || !strings.HasSuffix(types.ExprString(spec.Type), "Code") {
			continue
		}

		code, err := strconv.Atoi(types.ExprString(spec.Values[0]))
		if err != nil {
			t.Fatalf("%s: %v", spec.Names[0], err)
		}

		name := RequestCode(code).String()
		if types.ExprString(spec.Type) == "ResponseCode" {
			name = ResponseCode(code).String()
		}
		if want := strings.TrimSpace(spec.Comment.Text()); name != want {
			t.Errorf("%s is called %s, want %q: run go generate", spec.Names[0], name, want)
		}
	}
}
