// Command mutate disables each condition of a package in turn, and reports those without which the package's tests still
// pass. Such a condition is either untested or unnecessary.
//
//	go run ./test/tools/mutate ./workloads/internal/analysis/judge
//
// To disable the condition of an if statement or of a case is to make it false. To disable an operand of && or || is to give
// it the value with which the other operand decides.
//
// The tests are compiled only once, with all mutations in a build overlay, and a variable in the environment selects one of
// them. This technique is known as mutant schemata (Untch, Offutt and Harrold, 1993). The common tools for Go compile each
// mutant separately, which takes a hundred times as long.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// testTimeout ends a mutant that loops forever, which counts as a failed test.
const testTimeout = time.Minute

// selector is added to the package. The underscore keeps the variable from colliding with a name of the package.
const selector = `package %s

import "os"

var _mutant = os.Getenv("MUTANT")
`

// mutation disables one condition.
type mutation struct {
	id       int
	from, to int // offsets in the file
	value    bool
	where    token.Position
	text     string
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: mutate PACKAGE-DIRECTORY")
		os.Exit(2)
	}
	if err := run(os.Args[1], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "mutate:", err)
		os.Exit(1)
	}
}

func run(packageDir string, out io.Writer) error {
	temp, err := os.MkdirTemp("", "mutate")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)

	binary, all, err := compileMutants(packageDir, temp)
	if err != nil {
		return err
	}
	if output, err := runTests(binary, packageDir, ""); err != nil {
		return fmt.Errorf("the tests fail without a mutation: %w\n%s", err, output)
	}

	survivors, err := findSurvivors(binary, packageDir, all)
	if err != nil {
		return err
	}
	for _, m := range survivors {
		fmt.Fprintf(out, "%s: no test fails if this is %t: %s\n", m.where, m.value, m.text)
	}

	fmt.Fprintf(out, "%d conditions, %d without a test\n", len(all), len(survivors))
	if len(survivors) > 0 {
		return errors.New("add a test for each of these conditions, or remove the condition")
	}
	return nil
}

// findSurvivors runs the tests once for each mutation, on all CPUs, and returns the mutations with which they pass.
func findSurvivors(binary, packageDir string, all []mutation) ([]mutation, error) {
	outcomes := make([]error, len(all))
	slots := make(chan struct{}, runtime.GOMAXPROCS(0))
	var running sync.WaitGroup
	for i, m := range all {
		slots <- struct{}{}
		running.Go(func() {
			_, outcomes[i] = runTests(binary, packageDir, strconv.Itoa(m.id))
			<-slots
		})
	}
	running.Wait()

	var survivors []mutation
	for i, err := range outcomes {
		var failedTest *exec.ExitError
		switch {
		case err == nil:
			survivors = append(survivors, all[i])
		case !errors.As(err, &failedTest):
			return nil, fmt.Errorf("starting the tests: %w", err)
		}
	}
	return survivors, nil
}

func runTests(binary, packageDir, mutant string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()

	tests := exec.CommandContext(ctx, binary, "-test.failfast")
	tests.Dir = packageDir
	tests.Env = append(os.Environ(), "MUTANT="+mutant, "GOMAXPROCS=1")
	return tests.CombinedOutput()
}

// compileMutants builds the tests of a package with all its mutations, in the directory temp.
func compileMutants(packageDir, temp string) (binary string, all []mutation, err error) {
	paths, err := filepath.Glob(filepath.Join(packageDir, "*.go"))
	if err != nil {
		return "", nil, err
	}

	sources := map[string][]byte{}
	for _, path := range slices.DeleteFunc(paths, func(path string) bool { return strings.HasSuffix(path, "_test.go") }) {
		source, err := os.ReadFile(path)
		if err != nil {
			return "", nil, err
		}
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, path, source, 0)
		if err != nil {
			return "", nil, err
		}

		own := findMutations(files, file, source, len(all))
		all = append(all, own...)
		sources[path] = applyMutations(source, own)
		sources[filepath.Join(packageDir, "mutant.go")] = fmt.Appendf(nil, selector, file.Name.Name)
	}

	overlay, err := writeOverlay(temp, sources)
	if err != nil {
		return "", nil, err
	}
	binary = filepath.Join(temp, "tests")
	if output, err := exec.Command("go", "test", "-c", "-vet=off", "-overlay", overlay, "-o", binary,
		packageDir).CombinedOutput(); err != nil {
		return "", nil, fmt.Errorf("compiling the mutants: %w\n%s", err, output)
	}
	return binary, all, nil
}

// writeOverlay writes the sources, which are keyed by the paths that they replace, and returns the file for go's -overlay.
func writeOverlay(temp string, sources map[string][]byte) (string, error) {
	replace := map[string]string{}
	for path, source := range sources {
		replace[path] = filepath.Join(temp, filepath.Base(path))
		if err := os.WriteFile(replace[path], source, 0o600); err != nil {
			return "", err
		}
	}

	body, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path := filepath.Join(temp, "overlay.json")
	return path, os.WriteFile(path, body, 0o600)
}

// findMutations returns the mutations of a file, numbered from firstID.
func findMutations(files *token.FileSet, file *ast.File, source []byte, firstID int) (all []mutation) {
	add := func(condition ast.Expr, value bool) {
		where := files.Position(condition.Pos())
		end := files.Position(condition.End()).Offset
		text := strings.Join(strings.Fields(string(source[where.Offset:end])), " ")
		all = append(all, mutation{id: firstID + len(all), from: where.Offset, to: end, value: value, where: where, text: text})
	}

	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.IfStmt:
			add(n.Cond, false)
		case *ast.SwitchStmt:
			for _, condition := range caseConditions(n) {
				add(condition, false)
			}
		case *ast.BinaryExpr:
			if n.Op == token.LAND || n.Op == token.LOR {
				add(n.X, n.Op == token.LAND)
				add(n.Y, n.Op == token.LAND)
			}
		}
	}
	return all
}

// caseConditions returns the conditions of a switch statement. One that compares a value has none.
func caseConditions(s *ast.SwitchStmt) (all []ast.Expr) {
	if s.Tag != nil {
		return nil
	}
	for _, clause := range s.Body.List {
		all = append(all, clause.(*ast.CaseClause).List...)
	}
	return all
}

// applyMutations wraps each condition so that it has the mutation's value if the mutation is selected.
func applyMutations(source []byte, all []mutation) []byte {
	type insertion struct {
		at, order int
		text      string
	}

	// Outer conditions were found first. They open first and close last.
	var insertions []insertion
	for _, m := range all {
		guard := fmt.Sprintf(`(_mutant != "%d" && (`, m.id)
		if m.value {
			guard = fmt.Sprintf(`(_mutant == "%d" || (`, m.id)
		}
		insertions = append(insertions, insertion{m.from, m.id, guard}, insertion{m.to, -m.id, "))"})
	}
	slices.SortFunc(insertions, func(a, b insertion) int { return cmp.Or(a.at-b.at, a.order-b.order) })

	var out bytes.Buffer
	copied := 0
	for _, in := range insertions {
		out.Write(source[copied:in.at])
		out.WriteString(in.text)
		copied = in.at
	}
	out.Write(source[copied:])
	return out.Bytes()
}
