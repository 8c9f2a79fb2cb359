package report

import (
	"bytes"
	"slices"
)

// IsGeneratedPage reports whether a page was made by rmqbench, and so may be overwritten.
func IsGeneratedPage(page []byte) bool {
	return bytes.Contains(page, []byte(`<meta name="generator" content="rmqbench"/>`))
}

// fileSignatures identify the kinds of files that gate and trend write.
var fileSignatures = [][]byte{
	[]byte("<!-- rmqbench gate -->"), []byte("<!-- rmqbench trend -->"), []byte(`<testsuites name="rmqbench gate"`),
}

// SameKind reports whether old and now are rmqbench files of the same kind (HTML page, Markdown or JUnit XML),
// so that now may overwrite old.
func SameKind(old, now []byte) bool {
	const head = 200 // leaves room for an XML declaration
	return (IsGeneratedPage(old) && IsGeneratedPage(now)) || slices.ContainsFunc(fileSignatures, func(mark []byte) bool {
		return bytes.Contains(old[:min(len(old), head)], mark) && bytes.Contains(now[:min(len(now), head)], mark)
	})
}
