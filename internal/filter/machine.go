package filter

import (
	"slices"
	"strings"
)

// opcode is an instruction of the stack machine. Each pops its operands and pushes its result.
type opcode uint8

const (
	opProperty opcode = iota // arg: name
	opConstant               // arg: constant
	opNegate
	opNot
	opCast // casts a property to boolean
	opEqual
	opIsNull
	opGreater // this and the next three are in the order of their tokens
	opAtLeast
	opLess
	opAtMost
	opBetween
	opNotBetween
	opIn // arg: list
	opNotIn
	opContains // arg: constant
	opNotContains
	opStartsWith
	opNotStartsWith
	opEndsWith
	opNotEndsWith
	opAndJump // arg: jump target if the top is false, which is not popped
	opAnd
	opOrJump // arg: jump target if the top is true, which is not popped
	opOr
)

type instruction struct {
	op  opcode
	arg int32
}

// program is a compiled expression, in postfix order.
type program struct {
	code          []instruction
	constants     []value
	properties    []string
	lists         []inList
	propertyIndex map[string]int // index into properties; finish drops it if there are few
	depth         int            // maximum depth of the stack
}

// operand is a subexpression during parsing.
type operand struct {
	start, end int // range of its instructions
	class      exprClass
	value      value // of a constant
}

// exprClass stands for Java's class of an expression, which decides what it can be used for.
type exprClass uint8

const (
	classProperty exprClass = iota
	classConstant           // a string or number
	classLiteral            // TRUE, FALSE and NULL, which are both constant and boolean
	classBoolean
	classNumber // a sign and its operand
)

func (o operand) isConstant() bool { return o.class == classConstant || o.class == classLiteral }
func (o operand) isBoolean() bool  { return o.class == classBoolean || o.class == classLiteral }

// emit appends an instruction and returns its index.
func (p *parser) emit(op opcode, arg int) int {
	if !p.dry {
		p.code = append(p.code, instruction{op, int32(arg)})
	}
	return len(p.code) - 1
}

// patchJump makes the jump at an index go to the next instruction.
func (p *parser) patchJump(at int) {
	if !p.dry {
		p.code[at].arg = int32(len(p.code))
	}
}

// booleanResult returns the boolean operand that spans the code from left to the end.
func (p *parser) booleanResult(left operand) operand {
	return operand{start: left.start, end: len(p.code), class: classBoolean}
}

func (p *parser) emitProperty(name string) operand {
	if p.dry {
		return operand{}
	}

	at, ok := p.propertyIndex[name]
	if !ok {
		name = strings.Clone(name)
		at = len(p.properties)
		p.propertyIndex[name] = at
		p.properties = append(p.properties, name)
	}

	start := p.emit(opProperty, at)
	return operand{start: start, end: start + 1, class: classProperty}
}

func (p *parser) emitConstant(v value) operand {
	if p.dry {
		return operand{}
	}

	v.s = strings.Clone(v.s)
	p.constants = append(p.constants, v)
	start := p.emit(opConstant, len(p.constants)-1)
	o := operand{start: start, end: start + 1, class: classConstant, value: v}
	if v.kind == boolType || v.kind == null {
		o.class = classLiteral
	}

	return o
}

// textConstant adds a string that is the argument of an instruction, and returns its index.
func (p *parser) textConstant(s string) int {
	if !p.dry {
		p.constants = append(p.constants, value{kind: text, s: strings.Clone(s)})
	}
	return len(p.constants) - 1
}

// inList has the elements of an IN.
type inList struct {
	strings []string
	set     map[string]struct{} // nil for a short list
}

// minSetSize is the length from which an IN list is looked up in a map.
const minSetSize = 16

func (p *parser) addList(elements []string) int {
	if p.dry {
		return 0
	}

	l := inList{strings: elements}
	if len(elements) >= minSetSize {
		l.set = make(map[string]struct{}, len(elements))
	}

	for i, s := range elements {
		elements[i] = strings.Clone(s)
		if l.set != nil {
			l.set[elements[i]] = struct{}{}
		}
	}

	p.lists = append(p.lists, l)
	return len(p.lists) - 1
}

func (l *inList) contains(s string) bool {
	if l.set == nil {
		return slices.Contains(l.strings, s)
	}
	_, ok := l.set[s]
	return ok
}

// maxLinearProperties is the number of properties up to which they are searched linearly.
const maxLinearProperties = 8

// finish prepares a parsed program for running.
func (p *program) finish() {
	if len(p.properties) <= maxLinearProperties {
		p.propertyIndex = nil
	}
	depth := 0
	for _, in := range p.code {
		depth += stackEffect(in.op)
		p.depth = max(p.depth, depth)
	}
}

// stackEffect returns the change in stack depth that an instruction causes.
func stackEffect(op opcode) int {
	switch op {
	case opProperty, opConstant:
		return 1
	case opEqual, opGreater, opAtLeast, opLess, opAtMost, opAnd, opOr:
		return -1
	case opBetween, opNotBetween:
		return -2
	}

	return 0
}

// machine runs a program.
type machine struct {
	*program
	values []value // of the properties, null if missing
	stack  []value // allocated for the maximum depth
}

func newMachine(p *program) *machine {
	return &machine{program: p, values: make([]value, len(p.properties)), stack: make([]value, p.depth)}
}

// reset drops the references to the record, whose memory may be reused.
func (m *machine) reset() {
	clear(m.values)
	clear(m.stack)
}

// Separators of the properties of a record.
const (
	nameEnd = '\x01'
	pairEnd = '\x02'
)

// loadProperties finds the values of the properties. As in Java, pairs without a name or value are ignored, and
// the last duplicate wins.
func (m *machine) loadProperties(properties string) {
	for properties != "" {
		pair := properties
		if end := strings.IndexByte(properties, pairEnd); end >= 0 {
			pair = properties[:end]
			properties = properties[end+1:]
		} else {
			properties = ""
		}

		if at := m.indexOf(pair); at >= 0 {
			m.values[at] = value{kind: text, s: pair[len(m.properties[at])+1:]}
		}
	}
}

// indexOf returns the index of the property to which a pair gives a value, or -1.
func (m *machine) indexOf(pair string) int {
	if m.propertyIndex == nil {
		for at, name := range m.properties {
			if n := len(name); n+1 < len(pair) && pair[n] == nameEnd && pair[:n] == name {
				return at
			}
		}
		return -1
	}

	name, v, _ := strings.Cut(pair, string(nameEnd))
	if at, ok := m.propertyIndex[name]; ok && v != "" {
		return at
	}
	return -1
}

// run returns the value of the program.
func (m *machine) run(properties string) value {
	m.loadProperties(properties)
	top := -1 // of the stack
	for at := 0; at < len(m.code); at++ {
		in := m.code[at]
		s := m.stack
		switch in.op {
		case opProperty:
			top++
			s[top] = m.values[in.arg]
		case opConstant:
			top++
			s[top] = m.constants[in.arg]
		case opAndJump:
			if s[top].isBool(false) {
				at = int(in.arg) - 1
			}
		case opOrJump:
			if s[top].isBool(true) {
				at = int(in.arg) - 1
			}
		default:
			top += stackEffect(in.op)
			s[top] = m.apply(in, s[top:])
		}
	}

	return m.stack[0]
}

// apply returns the result of an instruction on the operands at the start of s.
func (m *machine) apply(in instruction, s []value) value {
	switch in.op {
	case opNegate:
		return negate(s[0])
	case opEqual:
		return equal(s[0], s[1])
	case opGreater, opAtLeast, opLess, opAtMost:
		return ordered(in.op, s[0], s[1])
	case opBetween:
		return between(s[0], s[1], s[2])
	case opNotBetween:
		return notBetween(s[0], s[1], s[2])
	case opAnd:
		return and(s[0], s[1])
	case opOr:
		return or(s[0], s[1])
	}

	return m.applyUnary(in, s[0])
}

// applyUnary returns the result of an instruction with one operand.
func (m *machine) applyUnary(in instruction, v value) value {
	if in.op >= opContains && in.op <= opNotEndsWith {
		return matchText(in.op, v, m.constants[in.arg].s)
	}

	switch {
	case v.kind == failed:
		return v
	case in.op == opIsNull:
		return boolean(v.kind == null)
	case v.kind == null:
		return v
	case in.op == opNot:
		return boolean(v.n == 0)
	case in.op == opCast:
		return boolean(false)
	}

	return boolean(m.lists[in.arg].contains(v.s) != (in.op == opNotIn))
}

// matchText implements CONTAINS, STARTSWITH, ENDSWITH and their negations. With an empty pattern all six are
// false.
func matchText(op opcode, v value, pattern string) value {
	switch {
	case pattern == "":
		return boolean(false)
	case v.kind == failed:
		return v
	}
	return boolean(v.kind == text && textMatches(op, v.s, pattern))
}

func textMatches(op opcode, s, pattern string) bool {
	switch op {
	case opContains:
		return strings.Contains(s, pattern)
	case opNotContains:
		return !strings.Contains(s, pattern)
	case opStartsWith:
		return strings.HasPrefix(s, pattern)
	case opNotStartsWith:
		return !strings.HasPrefix(s, pattern)
	case opEndsWith:
		return strings.HasSuffix(s, pattern)
	}

	return !strings.HasSuffix(s, pattern)
}
