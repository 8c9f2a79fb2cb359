package mutation

import (
	"go/ast"
	"go/parser"
	"go/scanner"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"strings"
)

type sourceFile struct {
	path, packageName, text string
}

// function is a declaration of a function or a method, from its keyword to the end of its body.
type function struct {
	file   *sourceFile
	name   string // "function" or "Type.method"
	tokens []sourceToken
}

type sourceToken struct {
	text       string
	offset     int  // in the file
	isVariable bool // the token names a receiver, a parameter or a local variable
}

func (f *function) hasVariable(name string) bool {
	return slices.ContainsFunc(f.tokens, func(t sourceToken) bool { return t.isVariable && t.text == name })
}

// readPackage returns the functions of a directory, without those of its tests.
func readPackage(repository fs.FS, dir string) ([]function, error) {
	entries, err := fs.ReadDir(repository, dir)
	if err != nil {
		return nil, err
	}

	var functions []function
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), ".go") || strings.HasSuffix(entry.Name(), "_test.go") {
			continue
		}
		ofFile, err := readFile(repository, path.Join(dir, entry.Name()))
		if err != nil {
			return nil, err
		}
		functions = append(functions, ofFile...)
	}

	return functions, nil
}

func readFile(repository fs.FS, name string) ([]function, error) {
	text, err := fs.ReadFile(repository, name)
	if err != nil {
		return nil, err
	}
	tree, err := parser.ParseFile(token.NewFileSet(), name, text, 0)
	if err != nil {
		return nil, err
	}

	file := &sourceFile{path: name, packageName: tree.Name.Name, text: string(text)}
	var functions []function
	for _, declaration := range tree.Decls {
		decl, ok := declaration.(*ast.FuncDecl)
		if !ok {
			continue
		}

		start := int(decl.Pos() - tree.FileStart)
		end := int(decl.End() - tree.FileStart)
		variables := findVariables(decl)
		tokens := scanTokens(file.text[start:end])
		for i := range tokens {
			tokens[i].offset += start
			tokens[i].isVariable = variables[tree.FileStart+token.Pos(tokens[i].offset)]
		}
		functions = append(functions, function{file: file, name: qualifiedName(decl), tokens: tokens})
	}

	return functions, nil
}

func qualifiedName(decl *ast.FuncDecl) string {
	if decl.Recv == nil {
		return decl.Name.Name
	}
	receiver, _, _ := strings.Cut(types.ExprString(decl.Recv.List[0].Type), "[")
	return strings.TrimPrefix(receiver, "*") + "." + decl.Name.Name
}

// findVariables returns the positions at which a function declares or uses a variable of its own. The parser's
// resolution of names is enough for that, and unlike a type check it needs no other package.
func findVariables(decl *ast.FuncDecl) map[token.Pos]bool {
	positions := map[token.Pos]bool{}
	for node := range ast.Preorder(decl) {
		name, ok := node.(*ast.Ident)
		if !ok || name.Obj == nil || name.Obj.Kind != ast.Var || name.Name == "_" {
			continue
		}
		declared := name.Obj.Pos()
		positions[name.Pos()] = decl.Pos() <= declared && declared < decl.End()
	}

	return positions
}

// scanTokens returns the tokens of Go code, without comments and semicolons. A $ and the name that follows it form
// one token.
func scanTokens(code string) (tokens []sourceToken) {
	// To the scanner, an underscore in place of the $ begins an identifier. The offsets remain the same.
	identifiers := strings.ReplaceAll(code, "$", "_")
	file := token.NewFileSet().AddFile("", -1, len(identifiers))
	var s scanner.Scanner
	s.Init(file, []byte(identifiers), nil, 0)

	for {
		position, kind, literal := s.Scan()
		switch {
		case kind == token.EOF:
			return tokens
		case kind == token.SEMICOLON:
			continue
		case literal == "":
			literal = kind.String()
		}

		offset := file.Offset(position)
		tokens = append(tokens, sourceToken{text: code[offset : offset+len(literal)], offset: offset})
	}
}

// splitTokens returns the tokens of a pattern.
func splitTokens(pattern string) (words []string) {
	for _, t := range scanTokens(pattern) {
		words = append(words, t.text)
	}
	return words
}
