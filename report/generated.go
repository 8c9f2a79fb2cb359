package report

import (
	"bytes"
	"slices"
)

// IsGeneratedPage reports whether a page was made by rmqbench, and so may be overwritten.
func IsGeneratedPage(page []byte) bool {
	return bytes.Contains(page, []byte(`<meta name="generator" content="rmqbench"/>`)) ||
		bytes.Contains(page, []byte(`<p class="brand">rmqbench `)) // before there was a generator
}

// fileSignatures begin the files that a gate or a history writes, one for each kind.
var fileSignatures = [][]byte{[]byte("<!-- rmqbench gate -->"), []byte("<!-- rmqbench history -->"), []byte(`<testsuites name="rmqbench gate"`)}

// SameKind reports whether an old file was made by rmqbench and is of the same kind as
// the new one, a page, Markdown or JUnit XML, and so may be replaced.
func SameKind(old, now []byte) bool {
	const head = 200 // bytes, with an XML declaration before it
	return IsGeneratedPage(old) && IsGeneratedPage(now) || slices.ContainsFunc(fileSignatures, func(mark []byte) bool {
		return bytes.Contains(old[:min(len(old), head)], mark) && bytes.Contains(now[:min(len(now), head)], mark)
	})
}
