package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/tools/cover"
)

// recoveryCode matches the files below refbroker/internal whose coverage is reported. The Makefile names their packages.
var recoveryCode = regexp.MustCompile(`^(store/(recover|truncate|replica)\.go|timer/(recover|slave)\.go|` +
	`ha/|broker/(replica|role)/|controller/(consensus|event|failover|liveness|state|storage|voteguard)\.go)`)

// reportCoverage prints each function and branch of the recovery code that a coverage profile does not reach, and
// writes a table of them.
func reportCoverage() error {
	profiles, err := cover.ParseProfiles(*coverage)
	if err != nil {
		return fmt.Errorf("%s: %w", *coverage, err)
	}

	table := fmt.Sprintf("| file | statements reached by %d seeds | unreached functions | functions with unreached branches | "+
		"unreached error branches |\n|---|--:|---|---|--:|\n", *seeds)
	for _, p := range profiles {
		file := strings.TrimPrefix(p.FileName, "rmqbench/refbroker/internal/")
		if !recoveryCode.MatchString(file) {
			continue
		}

		c, err := findGaps("refbroker/internal/"+file, p.Blocks)
		if err != nil {
			return err
		}

		table += fmt.Sprintf("| %s | %d/%d | %s | %s | %d |\n", file, c.reachedStatements, c.statements,
			strings.Join(c.functions, ", "), strings.Join(slices.Compact(c.branches), ", "), c.errorBranches)
	}

	return writeSection("coverage", table)
}

// fileCoverage is what the seeds have left out of one file.
type fileCoverage struct {
	source  string
	file    *token.File
	reached []token.Pos // the starts of blocks

	statements, reachedStatements int
	functions                     []string
	branches                      []string // the function of each
	errorBranches                 int      // not in branches: those whose condition tests an error
}

func findGaps(path string, blocks []cover.ProfileBlock) (*fileCoverage, error) {
	source, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	fset := token.NewFileSet()
	syntax, err := parser.ParseFile(fset, path, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	c := &fileCoverage{source: string(source), file: fset.File(syntax.Pos())}
	for _, b := range blocks {
		c.statements += b.NumStmt
		if b.Count > 0 {
			c.reachedStatements += b.NumStmt
			c.reached = append(c.reached, c.file.LineStart(b.StartLine)+token.Pos(b.StartCol-1))
		}
	}

	for _, decl := range syntax.Decls {
		if f, ok := decl.(*ast.FuncDecl); ok && c.isReached(f.Pos(), f.End()) {
			ast.Inspect(f, func(n ast.Node) bool { return c.visit(f.Name.Name, n) })
		} else if ok {
			c.functions = append(c.functions, f.Name.Name)
			fmt.Printf("%v: func %s\n", fset.Position(f.Pos()), f.Name.Name)
		}
	}

	return c, nil
}

func (c *fileCoverage) isReached(from, to token.Pos) bool {
	return slices.ContainsFunc(c.reached, func(p token.Pos) bool { return from <= p && p <= to })
}

var testsError = regexp.MustCompile(`(err|Err\(\)) != nil|errors\.(Is|As)`)

// visit records n if it is an unreached branch, and reports whether to look into it.
func (c *fileCoverage) visit(function string, n ast.Node) bool {
	var from, to token.Pos
	switch n := n.(type) {
	case *ast.IfStmt:
		from, to = n.Body.Lbrace, n.Body.Rbrace
	case *ast.CaseClause:
		from = n.Colon
		to = n.End()
	case *ast.CommClause:
		from = n.Colon
		to = n.End()
	}

	if !from.IsValid() || c.isReached(from, to) {
		return true
	}

	if condition := c.source[c.file.Offset(n.Pos()):c.file.Offset(from)]; testsError.MatchString(condition) {
		c.errorBranches++
	} else {
		c.branches = append(c.branches, function)
		fmt.Printf("%v: %s\n", c.file.Position(n.Pos()), strings.Join(strings.Fields(condition), " "))
	}

	return c.isReached(to, n.End()) // in an else
}
