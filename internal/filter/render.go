package filter

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
)

// maxRendered bounds the instructions that are rendered. Java's stack overflows a little later.
const maxRendered = 4096

// opSymbols has the symbols of binary and prefix operators.
var opSymbols = [...]string{
	opNegate: "-", opNot: "NOT", opEqual: "==", opGreater: ">", opAtLeast: ">=", opLess: "<", opAtMost: "<=",
	opContains: "CONTAINS", opNotContains: "NOT CONTAINS", opStartsWith: "STARTSWITH",
	opNotStartsWith: "NOT STARTSWITH", opEndsWith: "ENDSWITH", opNotEndsWith: "NOT ENDSWITH",
	opAnd: "&&", opOr: "||",
}

// render formats an operand as Java does, truncated to maxMessage. Each BETWEEN repeats its left side, so the
// full text can grow exponentially.
func (p *parser) render(o operand) string {
	code := p.code[o.start:o.end]
	if len(code) > maxRendered {
		return stackOverflow
	}

	var stack []string
	for _, in := range code {
		if in.op == opAndJump || in.op == opOrJump || in.op == opCast {
			continue
		}
		n := 1 - stackEffect(in.op) // operands
		base := len(stack) - n
		s := p.renderOne(in, stack[base:])
		stack = append(stack[:base], s[:min(len(s), maxMessage)])
	}

	return stack[0]
}

func (p *parser) renderOne(in instruction, s []string) string {
	switch in.op {
	case opProperty:
		return p.properties[in.arg]
	case opConstant:
		return p.constants[in.arg].String()
	case opIsNull:
		return "(" + s[0] + " == NULL)"
	case opBetween:
		return "((" + s[0] + " >= " + s[1] + ") && (" + s[0] + " <= " + s[2] + "))"
	case opNotBetween:
		return "((" + s[0] + " < " + s[1] + ") || (" + s[0] + " > " + s[2] + "))"
	case opIn:
		return s[0] + " IN ( " + strings.Join(hashOrder(p.lists[in.arg].strings), ", ") + " )"
	case opNotIn:
		return s[0] + " NOT IN ( " + strings.Join(hashOrder(p.lists[in.arg].strings), ", ") + " )"
	}

	if len(s) == 2 {
		return "(" + s[0] + " " + opSymbols[in.op] + " " + s[1] + ")"
	}
	return "(" + opSymbols[in.op] + " " + s[0] + ")"
}

// String formats a constant as a literal.
func (v value) String() string {
	switch v.kind {
	case null:
		return "NULL"
	case boolType:
		return strings.ToUpper(v.javaString())
	case text:
		return "'" + strings.ReplaceAll(v.s, "'", "''") + "'"
	}

	return v.javaString()
}

// javaString returns what Java's toString returns.
func (v value) javaString() string {
	switch v.kind {
	case boolType:
		return strconv.FormatBool(v.n != 0)
	case text:
		return v.s
	case double:
		return doubleString(v.float())
	}

	return strconv.FormatInt(v.n, 10)
}

// doubleString is Java's Double.toString, as of version 19, for finite numbers: the shortest digits that
// identify the number, with at least one after the point.
func doubleString(f float64) string {
	if a := math.Abs(f); a >= 1e-3 && a < 1e7 {
		s := strconv.FormatFloat(f, 'f', -1, 64)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}

	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'E', -1, 64), "E")
	if !strings.Contains(mantissa, ".") { // two digits may be nearer to the number
		mantissa, exponent, _ = strings.Cut(strconv.FormatFloat(f, 'E', 1, 64), "E")
	}

	sign := ""
	if strings.HasPrefix(exponent, "-") {
		sign = "-"
	}
	return mantissa + "E" + sign + strings.TrimLeft(exponent, "+-0")
}

// minHashedElements is the length from which Java keeps an IN list in a HashSet, which changes its order.
const minHashedElements = 5

// hashOrder returns the elements in the order that a Java HashSet has them.
func hashOrder(list []string) []string {
	if len(list) < minHashedElements {
		return list
	}

	size := 1
	for size < max(len(list)*4/3+1, 16) {
		size *= 2
	}

	var set []string
	buckets := make(map[string]int, len(list))
	for _, s := range list {
		if _, seen := buckets[s]; !seen {
			var h uint32
			for _, c := range utf16.Encode([]rune(s)) {
				h = 31*h + uint32(c)
			}
			buckets[s] = int(h^h>>16) & (size - 1)
			set = append(set, s)
		}
	}

	slices.SortStableFunc(set, func(a, b string) int { return buckets[a] - buckets[b] })
	return set
}
