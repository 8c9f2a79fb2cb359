package main

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

const catalogFile = "../../report/locale/zh.json"

// sourceTexts collects the entries that the catalog must have.
type sourceTexts struct {
	t        *testing.T
	set      *token.FileSet
	catalog  map[string]string
	uses     []catalogUse
	literals map[string]bool        // every string of the source
	packages map[string][]*ast.File // by directory
}

// catalogUse is a place that looks up a key. For a phrase or a term, the English text is not a format.
type catalogUse struct {
	key, english, place string
	isFormat            bool
}

func (s *sourceTexts) addFormat(key, format, place string) {
	s.uses = append(s.uses, catalogUse{key, format, place, true})
}

func (s *sourceTexts) addPhrase(text, place string) {
	s.uses = append(s.uses, catalogUse{text, text, place, false})
}

func (s *sourceTexts) addTerm(word, place string) {
	if heading := locale.Capitalize(word); s.catalog[word] == "" && s.catalog[heading] != "" {
		word = heading
	}
	s.addPhrase(word, place)
}

// stringLiteral returns the value of a string, written in one piece or in several.
func stringLiteral(n ast.Node) (string, bool) {
	switch n := n.(type) {
	case *ast.BasicLit:
		s, err := strconv.Unquote(n.Value)
		return s, err == nil && n.Kind == token.STRING
	case *ast.BinaryExpr:
		a, left := stringLiteral(n.X)
		b, right := stringLiteral(n.Y)
		return a + b, left && right
	}

	return "", false
}

// formatIndex returns the index of the parameter `format string` if only `args ...any` follows it, or else -1.
func formatIndex(f *ast.FuncType) int {
	var names []string
	for _, field := range f.Params.List {
		for _, name := range field.Names {
			names = append(names, name.Name)
		}
	}

	if n := len(names); n >= 2 && names[n-2] == "format" {
		return n - 2
	}
	return -1
}

// scanPackage finds the formats of a package: the arguments of i18n's functions, and of its own wrappers of them.
func (s *sourceTexts) scanPackage(files []*ast.File) {
	formatAt := map[string]int{"Sprintf": 0, "i18n.Errorf": 0, "usage.Errorf": 0, "Printf": 0}
	translatable := map[string]bool{}
	for _, file := range files {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if i := formatIndex(n.Type); i >= 0 {
					formatAt[n.Name.Name] = i
				} else if n.Name.Name == "Translatable" {
					translatable[types.ExprString(n.Recv.List[0].Type)] = true
				}
			case *ast.AssignStmt:
				if f, ok := n.Rhs[0].(*ast.FuncLit); ok && formatIndex(f.Type) >= 0 {
					formatAt[types.ExprString(n.Lhs[0])] = formatIndex(f.Type)
				}
			}
		}
	}

	for _, file := range files {
		for n := range ast.Preorder(file) {
			switch n := n.(type) {
			case *ast.BasicLit:
				text, _ := stringLiteral(n)
				s.literals[text] = true
			case *ast.CallExpr:
				s.scanCall(n, formatAt)
			case *ast.ValueSpec: // constants that become phrases
				name := types.ExprString(n.Type)
				if len(n.Values) == 1 && (translatable[name] || name == "driver.Op" || strings.HasPrefix(n.Names[0].Name, "feature")) {
					if text, ok := stringLiteral(n.Values[0]); ok {
						s.addPhrase(text, s.set.Position(n.Pos()).String())
					}
				}
			}
		}
	}
}

func (s *sourceTexts) scanCall(call *ast.CallExpr, formatAt map[string]int) {
	if len(call.Args) == 0 {
		return
	}

	name := types.ExprString(call.Fun)
	place := s.set.Position(call.Pos()).String()
	last, isLiteral := stringLiteral(call.Args[len(call.Args)-1])
	method := name[strings.LastIndexByte(name, '.')+1:]
	i, ok := formatAt[name]
	if !ok {
		i, ok = formatAt[method]
	}

	switch {
	case slices.Contains([]string{"Coded", "CodedErrorf", "AddProblem", "Advise"}, method):
		if code, ok := stringLiteral(call.Args[0]); ok {
			format, _ := stringLiteral(call.Args[1])
			s.addFormat(code, format, place)
		}
	case name == "fmt.Sprintf", strings.Contains(place, "i18n.go:"): // which builds formats of its own
	case name == "fmt.Errorf", name == "errors.New" && isLiteral:
		s.t.Errorf("%s: %s cannot be translated; use i18n.Errorf", place, name)
	case name == "i18n.Join" && isLiteral:
		s.addFormat("%s"+last+"%s", "%s"+last+"%s", place)
	case method == "Plural" && name != "format.Plural" && isLiteral:
		s.addFormat("%s "+last, "%s "+last, place)
		fallthrough
	case (name == "plural" || name == "format.Plural") && isLiteral:
		s.addFormat("%s "+last+"s", "%s "+last+"s", place)
	case method == "Noun" && isLiteral:
		s.addPhrase(last, place)
	case method == "Term" && isLiteral:
		s.addTerm(last, place)
	case method == "Headings":
		for _, arg := range call.Args {
			if text, ok := stringLiteral(arg); ok {
				s.addPhrase(text, place)
			}
		}
	case ok && i < len(call.Args):
		format, isLiteral := stringLiteral(call.Args[i])
		if isLiteral {
			s.addFormat(i18n.CodeOf(format), format, place)
		} else if arg := types.ExprString(call.Args[i]); strings.Contains(arg, `"`) && !strings.Contains(arg, "+ noun") {
			s.t.Errorf("%s: the format must be a literal, so that it can be translated", place)
		}
	}
}

// scanTemplates adds the texts that the HTML templates translate.
func (s *sourceTexts) scanTemplates(pattern string) {
	names, _ := filepath.Glob(pattern) // only fails on a bad pattern
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			s.t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`translate "([^"]*)"`).FindAllStringSubmatch(string(text), -1) {
			s.addFormat(i18n.CodeOf(m[1]), m[1], name)
		}
	}
}

// inspect calls visit for every node of the packages in and below a directory of the repository.
func (s *sourceTexts) inspect(dir string, visit func(n ast.Node, place string)) {
	for path, files := range s.packages {
		if !strings.HasPrefix(path+"/", "../../"+dir+"/") {
			continue
		}

		for _, file := range files {
			for n := range ast.Preorder(file) {
				visit(n, path)
			}
		}
	}
}

// fieldLiteral returns the string that n gives to a field, in a composite literal or in an assignment.
func fieldLiteral(n ast.Node, field string) (string, bool) {
	switch n := n.(type) {
	case *ast.KeyValueExpr:
		if types.ExprString(n.Key) == field {
			return stringLiteral(n.Value)
		}
	case *ast.AssignStmt:
		if target, ok := n.Lhs[0].(*ast.SelectorExpr); ok && target.Sel.Name == field {
			return stringLiteral(n.Rhs[0])
		}
	}

	return "", false
}

// makesResult reports whether a function turns one string, a remark, into a driver.Result.
func makesResult(f *ast.FuncType) bool {
	return f.Params.NumFields() == 1 && types.ExprString(f.Params.List[0].Type) == "string" &&
		f.Results.NumFields() == 1 && types.ExprString(f.Results.List[0].Type) == "driver.Result"
}

// driverRemark returns the remark on a send that n, a node of a driver's source, has. resultMakers has the names of the
// functions that satisfy makesResult.
func driverRemark(n ast.Node, resultMakers map[string]bool) (string, bool) {
	call, isCall := n.(*ast.CallExpr)
	if !isCall {
		return fieldLiteral(n, "Remark")
	}

	switch name := types.ExprString(call.Fun); {
	case resultMakers[name]:
		return stringLiteral(call.Args[0])
	case len(call.Args) == 2 && strings.HasSuffix(types.ExprString(call.Args[1]), "ErrUnsent"):
		format, _ := stringLiteral(call.Args[0])
		return strings.CutPrefix(format, "%w: ")
	}

	return "", false
}

// addRejections adds the explanations of the RocketMQ drivers.
func (s *sourceTexts) addRejections() {
	add := func(id, place string) {
		s.addFormat("rejection."+strings.TrimSpace(id)+".meaning", "", place)
		s.addFormat("rejection."+strings.TrimSpace(id)+".help", "", place)
	}

	s.inspect("workloads/internal/load", func(n ast.Node, place string) {
		if id, ok := fieldLiteral(n, "ID"); ok {
			add(id, place)
		}
	})

	// A row of the table of explanations begins with the code, the words of the remark and the kind.
	s.inspect("workloads/internal/drivers/rocketmq", func(n ast.Node, place string) {
		table, ok := n.(*ast.CompositeLit)
		if !ok || types.ExprString(table.Type) != "[]explanation" {
			return
		}

		for _, row := range table.Elts {
			fields := row.(*ast.CompositeLit).Elts
			kind, _ := stringLiteral(fields[2])
			add(types.ExprString(fields[0])+" "+kind, place)
		}
	})

	spec, _ := runner.BuiltInDriver("wire")
	client, err := spec.New(driver.Options{Protocol: driver.GRPC, Addresses: []string{"127.0.0.1:1"}})
	if err != nil {
		s.t.Fatal(err)
	}
	defer client.Close()

	for code := range int32(60_000) {
		if e, ok := client.(driver.Explainer).Explain(code, ""); ok {
			add(e.ID, "grpcapi")
		}
	}
}

// storedTerms are the values that reach i18n.Term through variables, and that no package lists.
var storedTerms = []string{
	"all brokers", "all nodes", "any master", "any slave", "broker, not registered", "churn",
	"clients", "controller", "controller follower", "controller leader", "crash", "died", "fail", "processing",
	"incomplete", "invalid", "members", "name server", "namesrv", "new client", "new consumer",
	"others", "pause", "proxy", "rewind", "route", "slave", "the driver",
	"the faults that were left out", "the files that the workload reads", "the machine", "the seed",
	"the settings of the cluster", "the cluster", "the text of the workload", "unattributed",
}

// addTerms adds the values that runs store, and the drivers' own remarks on sends.
func (s *sourceTexts) addTerms() {
	words := []string{
		results.StepSilent, results.StepDetected, results.StepElected, results.StepSwitched, results.StepPublished,
		results.StepServed, results.StepLearned, results.StepSlaveRead,
		results.StepAcknowledged, results.StepReadable, results.StepConsumed, results.StepLed, "controllers",
		results.KindLost, results.KindDuplicated, results.KindOutOfOrder, results.KindCorrupt, results.KindForeign,
		results.KindMisrouted, results.KindVisible,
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

	for _, word := range storedTerms {
		if !s.literals[word] {
			s.t.Errorf("the source no longer has %q: remove it from storedTerms", word)
		}
	}

	for _, word := range slices.Concat(words, storedTerms) {
		s.addTerm(word, "a stored value")
	}

	for _, role := range []string{faults.Master, faults.Slave, "log"} {
		s.addFormat("role."+role, role+" of %s", "a stored value")
	}

	for _, dir := range []string{"workloads/driver", "workloads/internal/drivers"} {
		resultMakers := map[string]bool{}
		s.inspect(dir, func(n ast.Node, _ string) {
			if f, ok := n.(*ast.FuncDecl); ok && makesResult(f.Type) {
				resultMakers[f.Name.Name] = true
			}
		})

		s.inspect(dir, func(n ast.Node, place string) {
			if remark, ok := driverRemark(n, resultMakers); ok && remark != "" {
				s.addTerm(remark, place)
			}
		})
	}
}

func collectTexts(t *testing.T, catalog map[string]string) []catalogUse {
	packages := map[string][]*ast.File{}
	s := &sourceTexts{t: t, set: token.NewFileSet(), catalog: catalog, literals: map[string]bool{}, packages: packages}
	for _, dir := range []string{".", "../../internal", "../../workloads", "../../profiles", "../../results", "../../report"} {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			name := filepath.Base(filepath.Dir(path))
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasSuffix(name, "test") {
				return err
			}
			file, err := parser.ParseFile(s.set, path, nil, parser.SkipObjectResolution)
			packages[filepath.Dir(path)] = append(packages[filepath.Dir(path)], file)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	// These report errors in the words of Java's broker, which are not translated.
	for _, name := range []string{"fastjson", "filter", "properties", "statictopic"} {
		delete(packages, "../../internal/"+name)
	}

	delete(packages, "../../internal/mutation") // only tests use it

	for _, files := range packages {
		s.scanPackage(files)
	}

	translateHelp(newRoot(&state{}), func(text string) string {
		s.addPhrase(text, "help")
		return text
	})

	s.addPhrase(firstSteps, "help")

	for _, e := range slices.Concat(libraryWorkloads(), libraryProfiles()) {
		s.addPhrase(e.Description, e.Name)
	}

	for _, d := range results.MetricTable {
		s.addFormat(d.Label, d.Label, "results.MetricTable")
	}

	for _, pattern := range []string{"../../report/*/*.tmpl", "../../report/internal/*/*.tmpl"} {
		s.scanTemplates(pattern)
	}

	s.addRejections()
	s.addTerms()
	return s.uses
}

// formatArguments returns the numbers of the arguments that a format uses.
func formatArguments(format string) (all []int) {
	next := 0
	for _, m := range i18n.Verb.FindAllStringSubmatch(format, -1) {
		if m[0] == "%%" {
			continue
		}
		next++
		if m[1] != "" {
			next, _ = strconv.Atoi(strings.Trim(m[1], "[]"))
		}
		all = append(all, next)
	}

	slices.Sort(all)
	return all
}

var (
	hasWord   = regexp.MustCompile(`[A-Za-z]{2}`).MatchString
	flagNames = regexp.MustCompile(`--[a-z][a-z-]*[a-z]`)
)

// Every text of the commands and the reports has a translation with the same arguments and flags, and none is unused.
func TestChineseCatalog(t *testing.T) {
	t.Parallel()

	var catalog map[string]string
	body, err := os.ReadFile(catalogFile)
	if err == nil {
		err = json.Unmarshal(body, &catalog)
	}
	if err != nil {
		t.Fatal(err)
	}

	unused := maps.Clone(catalog)
	for _, use := range collectTexts(t, catalog) {
		delete(unused, use.key)
		chinese, ok := catalog[use.key]
		english, place := use.english, use.place
		switch {
		case use.isFormat && strings.Contains(english, "%["):
			t.Errorf("%s: only a translation may have argument indexes", place)
		case !ok && hasWord(i18n.Verb.ReplaceAllString(use.key, "")):
			t.Errorf("%s: add this line, with the Chinese, to %s:\n%q: \"\",", place, catalogFile, use.key)
		case !ok:
		case chinese == "":
			t.Errorf("%s: the translation of %q is empty", place, english)
		case use.isFormat && (!slices.Equal(formatArguments(english), formatArguments(chinese)) ||
			strings.Contains(i18n.Verb.ReplaceAllString(chinese, ""), "%")):
			t.Errorf("%s: %q must use each argument of %q once; reorder them with %%[2]s", place, chinese, english)
		case slices.ContainsFunc(flagNames.FindAllString(english, -1), func(flag string) bool {
			return !strings.Contains(chinese, flag)
		}):
			t.Errorf("%s: %q lacks a flag that %q names", place, chinese, english)
		}
	}

	for _, key := range slices.Sorted(maps.Keys(unused)) {
		t.Errorf("nothing prints %q any more: remove it from %s, or change it to the new wording", key, catalogFile)
	}
}
