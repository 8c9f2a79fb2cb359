package language

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// shorthands are values that may be written as a scalar instead of a mapping. Each has
// the key for which the scalar is the value.
var shorthands = map[string]string{
	"arrivals": "rate", "size": "value", "processing": "value", "content": "kind", "keys": "kind", "reply": "value",
	"after": "value", "think": "value", "delay": "after", "fail": "share", "closedLoop": "concurrency",
}

// namedSections are the sections whose keys are the user's names. --set can change
// their entries, but not add new ones.
var namedSections = map[string]i18n.Message{"topics": i18n.Sprintf("topic"), "producers": i18n.Sprintf("producer group"),
	"consumers": i18n.Sprintf("consumer group"),
	"phases":    i18n.Sprintf("phase")}

// applySets changes the tree by every --set that is meant for it: that of an OMB workload, or that of our language.
// It reports those whose path does not exist.
func (d *decoder) applySets(root *node, ofOMB bool) {
	for i, set := range d.Sets {
		if ofOMB != (d.omb && isOMBSet(set)) {
			continue
		}

		path, text, found := strings.Cut(set, "=")
		width := utf8.RuneCountInString(set)
		start := span{Set: i + 1, Column: len(strictyaml.SetPrefix) + 1, Width: max(width, 1)}
		if !found || strings.TrimSpace(path) == "" {
			d.Report(start, "", i18n.Sprintf("expected `path=value`"),
				i18n.Sprintf("for example `--set phases.rush.arrivals.rate=5000/s` or `--set seed=7`"))
			continue
		}

		if strings.TrimSpace(text) == "" {
			d.Report(start, path, i18n.Sprintf("no value after the `=`"), i18n.Sprintf("for example `--set %s=…`", printable(path)))
			continue
		}
		if strings.ContainsAny(text, "\n\r\x00") || !utf8.ValidString(set) || len(set) > 4096 {
			d.Report(start, path, i18n.Sprintf("the value must be one line of text"), i18n.None)
			continue
		}

		value := d.ParseSet(i)
		if value == nil {
			continue
		}

		s := setter{d: d, set: i + 1, value: value, parts: strings.Split(strings.TrimSpace(path), ".")}
		if s.resolveVariable(root) {
			s.descend(root, 0)
		}
	}
}

// setter applies one --set to the tree.
type setter struct {
	d             *decoder
	set           int
	value         *node
	parts         []string
	implicitParts int // number of parts that were added in front of the path
}

// resolveVariable turns `peak` into `vars.peak` if there is such a variable. It returns false
// if the user meant a variable that does not exist.
func (s *setter) resolveVariable(root *node) bool {
	vars := root.Get("vars")
	name := s.parts[0]
	if len(s.parts) > 1 || vars == nil || vars.Kind != mapNode || slices.Contains(keysOf(""), name) {
		return true
	}

	names := vars.Keys()
	near := nearest(name, names)
	switch {
	case slices.Contains(names, name):
		s.parts = []string{"vars", name}
		s.implicitParts = 1
	case near != "" && nearest(name, keysOf("")) == "":
		s.d.Report(s.partSpan(0), name, i18n.Sprintf("there is no variable %s", quote(name)), i18n.Sprintf("did you mean `%s`?", near))
		return false
	}

	return true
}

// partSpan returns the position of the k-th part of the path.
func (s *setter) partSpan(k int) span {
	column := len(strictyaml.SetPrefix) + 1
	for _, p := range s.parts[min(s.implicitParts, k):k] {
		column += utf8.RuneCountInString(p) + 1
	}
	return span{Set: s.set, Column: column, Width: max(utf8.RuneCountInString(s.parts[k]), 1)}
}

func (s *setter) path(k int) string { return strings.Join(s.parts[:k+1], ".") }

// descend goes from n into the k-th part of the path.
func (s *setter) descend(n *node, k int) {
	part := s.parts[k]
	if n.Kind == nullNode {
		n.Kind = mapNode
		if k > 0 && part == "0" && !hasUserKeys(s.parts[k-1]) {
			n.Kind = listNode
		}
	}

	switch n.Kind {
	case scalarNode:
		if k == 0 || (shorthands[s.parts[k-1]] == "" && !s.inArrivals(k)) {
			s.d.Report(s.partSpan(k), s.path(k), i18n.Sprintf("%s is a single value and has no %s", quote(s.path(k-1)), quote(part)),
				i18n.Sprintf("set it as a whole: `--set %s=…`", s.path(k-1)))
			return
		}
		s.expandShorthand(n, k)
		s.intoMapping(n, k)
	case listNode:
		s.intoList(n, k)
	default:
		s.intoMapping(n, k)
	}
}

// inArrivals reports whether part k is directly below `arrivals`, or below a producer
// group there.
func (s *setter) inArrivals(k int) bool {
	return (k > 0 && s.parts[k-1] == "arrivals") || (k > 1 && s.parts[k-2] == "arrivals" && !isArrivalForm(s.parts[k-1]))
}

// expandShorthand turns a shorthand into the mapping it stands for.
func (s *setter) expandShorthand(n *node, k int) {
	key := cmp.Or(shorthands[s.parts[k-1]], "rate")
	old := *n
	*n = node{Kind: mapNode, At: old.At}
	if key == "value" {
		n.Entries = append(n.Entries,
			entry{Key: "distribution", At: old.At, Value: &node{Kind: scalarNode, At: old.At, Text: string(workloads.DistFixed)}})
	}
	n.Entries = append(n.Entries, entry{Key: key, At: old.At, Value: &old})
}

// intoMapping sets or descends into the key of a mapping.
func (s *setter) intoMapping(n *node, k int) {
	part := s.parts[k]
	isNewName := k == 1 && !namedSections[s.parts[0]].IsZero() && n.Index(part) < 0 && len(n.Entries) > 0
	isImplicitDrain := s.parts[0] == "phases" && part == workloads.DrainName // a workload may have one without writing it
	if isNewName && !isImplicitDrain {
		s.d.Report(s.partSpan(k), s.path(k), i18n.Sprintf("there is no %s %s", namedSections[s.parts[0]], quote(part)),
			didYouMean(part, n.Keys()))
		return
	}

	if isArrivalForm(part) && s.inArrivals(k) {
		n.Entries = slices.DeleteFunc(n.Entries, func(e entry) bool { return excludes(part, e.Key) })
	}

	i := n.Index(part)
	if i < 0 {
		n.Entries = append(n.Entries, entry{Key: part, At: s.partSpan(k), Value: &node{At: s.partSpan(k)}})
		i = len(n.Entries) - 1
	}

	s.step(n.Entries[i].Value, k)
}

// intoList sets or descends into an element of a list, or adds one at its end.
func (s *setter) intoList(n *node, k int) {
	i, err := strconv.Atoi(s.parts[k])
	if err != nil || i < 0 || i > len(n.Items) {
		s.d.Report(s.partSpan(k), s.path(k), i18n.Sprintf("%s is a list with %s: %s is not a valid index", quote(s.path(k-1)),
			format.Plural(len(n.Items), "element"), quote(s.parts[k])),
			i18n.Sprintf("indexes start at 0; %d appends an element", len(n.Items)))
		return
	}

	if i == len(n.Items) {
		n.Items = append(n.Items, &node{At: s.partSpan(k)})
	}

	s.step(n.Items[i], k)
}

func (s *setter) step(n *node, k int) {
	if k == len(s.parts)-1 {
		*n = *s.value
		return
	}
	s.descend(n, k+1)
}
