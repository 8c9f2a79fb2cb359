package strictyaml

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// Synonyms has, for words of a language, the words that users write in their place.
type Synonyms map[string][]string

// Nearest is Synonyms.Nearest without synonyms.
func Nearest(got string, candidates []string) string { return Synonyms(nil).Nearest(got, candidates) }

// Nearest returns the candidate that the user most likely meant by got, or "" if none is similar.
// It tries synonyms, then typing errors in up to a third of the letters, then abbreviations.
func (s Synonyms) Nearest(got string, candidates []string) string {
	got = normalizeWord(got)
	best, bestDistance := "", len(got)/3+2
	for _, candidate := range candidates {
		word := normalizeWord(candidate)
		if word == got || slices.ContainsFunc(s[candidate], func(synonym string) bool { return normalizeWord(synonym) == got }) {
			return candidate
		}

		d := Distance(got, word)
		for _, synonym := range s[candidate] {
			if len(synonym) > 4 && Distance(got, normalizeWord(synonym)) == 1 {
				d = min(d, 1)
			}
		}

		if d < bestDistance && d <= max(1, len(word)/3) {
			best, bestDistance = candidate, d
		}
	}

	if best != "" || len(got) < 3 {
		return best
	}
	if i := slices.IndexFunc(candidates, func(c string) bool { return strings.HasPrefix(normalizeWord(c), got) }); i >= 0 {
		return candidates[i]
	}
	return ""
}

// normalizeWord removes case and separators, and bounds the length.
func normalizeWord(s string) string { return separators.Replace(strings.ToLower(s[:min(len(s), 64)])) }

var separators = strings.NewReplacer("-", "", "_", "", " ", "")

// Distance is the Levenshtein distance, except that words which differ only by two swapped
// neighbouring letters have the distance 1.
func Distance(a, b string) int {
	d := levenshtein.ComputeDistance(a, b)
	for i := 1; d == 2 && i < len(a); i++ {
		if a[:i-1]+a[i:i+1]+a[i-1:i]+a[i+1:] == b {
			return 1
		}
	}
	return d
}
