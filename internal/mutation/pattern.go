package mutation

import (
	"maps"
	"slices"
	"strings"
)

// bindings maps the placeholders of patterns, such as "$offset", to the names of variables.
type bindings map[string]string

// match is an occurrence of a pattern.
type match struct {
	in        *function
	from, to  int // offsets in the file
	variables bindings
}

// findAll returns the occurrences of pattern for which every pattern of context occurs too, with the same variables.
// An occurrence is returned several times if the context fits it with different variables.
func (f *function) findAll(pattern string, context []string) []match {
	matches := f.findPattern(pattern, bindings{})

	for _, required := range context {
		var remaining []match
		for _, m := range matches {
			for _, other := range f.findPattern(required, m.variables) {
				m.variables = other.variables
				if !slices.ContainsFunc(remaining, m.equals) {
					remaining = append(remaining, m)
				}
			}
		}
		matches = remaining
	}

	return matches
}

func (m match) equals(other match) bool {
	return m.from == other.from && maps.Equal(m.variables, other.variables)
}

// findPattern returns the occurrences of pattern that agree with the known variables.
func (f *function) findPattern(pattern string, known bindings) (matches []match) {
	words := splitTokens(pattern)
	if len(words) == 0 {
		return nil
	}

	for start := 0; start+len(words) <= len(f.tokens); start++ {
		tokens := f.tokens[start : start+len(words)]
		if variables, ok := bindVariables(words, tokens, known); ok {
			last := tokens[len(tokens)-1]
			matches = append(matches, match{in: f, from: tokens[0].offset, to: last.offset + len(last.text), variables: variables})
		}
	}

	return matches
}

// bindVariables reports whether the words of a pattern match tokens. It returns known with the new placeholders added.
func bindVariables(words []string, tokens []sourceToken, known bindings) (bindings, bool) {
	variables := maps.Clone(known)

	for i, word := range words {
		isPlaceholder := strings.HasPrefix(word, "$")
		if isPlaceholder != tokens[i].isVariable {
			return nil, false
		}

		want := word
		if isPlaceholder {
			if variables[word] == "" {
				variables[word] = tokens[i].text
			}
			want = variables[word]
		}
		if tokens[i].text != want {
			return nil, false
		}
	}

	return variables, true
}
