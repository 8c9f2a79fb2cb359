package filter

import "strings"

// parser parses an expression by recursive descent, and emits its code.
//
// The grammar, from the lowest precedence to the highest:
//
//	selector   = or                               the rest is ignored
//	or         = and { OR and }
//	and        = equality { AND equality }
//	equality   = comparison { "=" comparison | "<>" comparison | IS [NOT] NULL }
//	comparison = unary { (">" | ">=" | "<" | "<=") unary
//	           | [NOT] (CONTAINS | STARTSWITH | ENDSWITH) string
//	           | [NOT] BETWEEN unary AND unary
//	           | [NOT] IN "(" string { "," string } ")" }
//	unary      = ("+" | "-" | NOT) unary | primary
//	primary    = string | number | TRUE | FALSE | NULL | name | "(" or ")"
type parser struct {
	lexer
	program

	ahead       [2]token // lookahead
	n           int      // tokens in ahead
	expected    tokenSet // alternatives that were tried for the next token, for error texts
	dry         bool     // checks only the grammar: no code, no type checks
	checkedUpTo int      // offset up to which a dry run has checked the grammar
	depth       int      // nesting, see nested
}

// must aborts parsing if err is not nil. As in go/parser, the first error unwinds the recursion by a
// panic, which catch recovers.
func must(err *Error) {
	if err != nil {
		panic(err)
	}
}

// catch calls parse and returns the error with which it was aborted, if any.
func catch(parse func()) (err *Error) {
	defer func() {
		r := recover()
		err, _ = r.(*Error)
		if r != nil && err == nil {
			panic(r)
		}
	}()

	parse()
	return nil
}

// peekToken returns the token n positions ahead.
func (p *parser) peekToken(n int) token {
	for ; p.n <= n; p.n++ {
		t, err := p.lexer.next()
		must(err)
		p.ahead[p.n] = t
	}
	return p.ahead[n]
}

// nextIs reports whether the next token is in a set. If not, it adds the set to the expected tokens.
func (p *parser) nextIs(set tokenSet) bool {
	found := set&setOf(p.peekToken(0).kind) != 0
	if !found {
		p.expected |= set
	}
	return found
}

// consume returns the next token, which must have been peeked.
func (p *parser) consume() token {
	t := p.ahead[0]
	p.ahead[0] = p.ahead[1]
	p.n--
	p.expected = 0
	return t
}

// expect consumes the next token, which must be of kind k.
func (p *parser) expect(k tokenKind) token {
	if t := p.peekToken(0); t.kind != k {
		panic(p.unexpected(t, setOf(k)))
	}
	return p.consume()
}

// Nesting is counted like Java's stack frames: a parenthesis costs as much as five signs or NOTs.
const (
	maxDepth   = 6000
	parenDepth = 5
)

// nested consumes a token that opens a level of nesting, and parses what it contains.
func (p *parser) nested(cost int, parse func() operand) operand {
	p.consume()
	p.depth += cost
	if p.depth > maxDepth {
		panic(&Error{stackOverflow})
	}
	o := parse()
	p.depth -= cost
	return o
}

func (p *parser) or() operand  { return p.chain(tokOr, opOrJump, opOr, p.and) }
func (p *parser) and() operand { return p.chain(tokAnd, opAndJump, opAnd, p.equality) }

// chain parses operands that are joined by AND or by OR.
func (p *parser) chain(operator tokenKind, jump, op opcode, parse func() operand) operand {
	left := parse()
	for p.nextIs(setOf(operator)) {
		p.consume()
		leftErr := p.requireBoolean(left) // Java reports it only after it has parsed the right side
		at := p.emit(jump, 0)
		right := parse()
		must(leftErr)
		must(p.requireBoolean(right))
		p.emit(op, 0)
		p.patchJump(at)
		left = p.booleanResult(left)
	}

	return left
}

func (p *parser) equality() operand {
	left := p.comparison()
	for p.nextIs(setOf(tokIs, tokEqual, tokNotEqual)) {
		var not bool
		if p.peekToken(0).kind == tokIs {
			not = p.isNull()
		} else {
			not = p.consume().kind == tokNotEqual
			must(p.checkEqual(left, p.comparison()))
			p.emit(opEqual, 0)
		}

		if not {
			p.emit(opNot, 0)
		}

		left = p.booleanResult(left)
	}

	return left
}

// isNull parses IS [NOT] NULL, and reports whether it has the NOT.
func (p *parser) isNull() (not bool) {
	second := p.peekToken(1)
	p.consume()

	not = second.kind == tokNot
	if not {
		p.consume()
	} else if second.kind != tokNull {
		panic(p.unexpected(second, setOf(tokNot, tokNull)))
	}

	p.expect(tokNull)
	p.emit(opIsNull, 0)
	return not
}

var (
	negatableTokens  = setOf(tokBetween, tokIn, tokContains, tokStartsWith, tokEndsWith)
	comparisonTokens = negatableTokens | setOf(tokNot, tokGreater, tokAtLeast, tokLess, tokAtMost)
)

func (p *parser) comparison() operand {
	left := p.unary()
	for p.nextIs(comparisonTokens) {
		var not opcode // 1 after NOT: each negated opcode follows its positive one
		if t := p.peekToken(0); t.kind == tokNot {
			if setOf(p.peekToken(1).kind)&negatableTokens == 0 {
				panic(p.unexpected(t, comparisonTokens&^setOf(tokNot)))
			}
			p.consume()
			not = 1
		}

		switch op := p.consume().kind; op {
		case tokBetween:
			low := p.unary()
			p.expect(tokAnd)
			must(p.checkBetween(left, low, p.unary(), not == 1))
			p.emit(opBetween+not, 0)
		case tokIn:
			list := p.stringList()
			must(p.checkProperty(left))
			p.emit(opIn+not, p.addList(list))
		case tokContains, tokStartsWith, tokEndsWith:
			p.emit(opContains+opcode(op-tokContains)*2+not, p.textConstant(p.stringLiteral()))
		default:
			must(p.checkOrdered(left, p.unary()))
			p.emit(opGreater+opcode(op-tokGreater), 0)
		}

		left = p.booleanResult(left)
	}

	return left
}

func (p *parser) stringList() []string {
	p.expect(tokOpen)
	list := []string{p.stringLiteral()}
	for p.nextIs(setOf(tokComma)) {
		p.consume()
		list = append(list, p.stringLiteral())
	}
	p.expect(tokClose)
	return list
}

func (p *parser) stringLiteral() string {
	t := p.expect(tokString)
	return strings.ReplaceAll(p.lexer.text[t.start+1:t.end-1], "''", "'")
}

// unaryTokens begin an operand, except the plus sign.
var unaryTokens = setOf(tokNot, tokTrue, tokFalse, tokNull, tokInteger, tokFloat, tokString, tokName, tokOpen, tokMinus)

func (p *parser) unary() operand {
	t := p.peekToken(0)
	switch t.kind {
	case tokPlus:
		if !p.dry && t.start >= p.checkedUpTo {
			p.checkPlusOperand(t)
		}
		return p.nested(1, p.unary)
	case tokMinus:
		o := p.nested(1, p.unary)
		p.emit(opNegate, 0)
		return operand{start: o.start, end: len(p.code), class: classNumber}
	case tokNot:
		o := p.nested(1, p.unary)
		must(p.requireBoolean(o))
		p.emit(opNot, 0)
		return p.booleanResult(o)
	}

	return p.primary(t)
}

// checkPlusOperand parses the operand of a unary plus in a dry run. Java checks its grammar by
// lookahead, and reports a syntax error in it at the sign.
func (p *parser) checkPlusOperand(plus token) {
	trial := *p
	trial.dry = true
	err := catch(func() { trial.unary() })
	if err != nil && strings.HasPrefix(err.Message, syntaxError) {
		panic(p.unexpected(plus, unaryTokens))
	}

	must(err)
	p.checkedUpTo = trial.at
	if trial.n > 0 {
		p.checkedUpTo = trial.ahead[0].start
	}
}

func (p *parser) primary(t token) operand {
	image := p.lexer.text[t.start:t.end]
	switch t.kind {
	case tokOpen:
		o := p.nested(parenDepth, p.or)
		p.expect(tokClose)
		return o
	case tokName:
		p.consume()
		return p.emitProperty(image)
	case tokString:
		return p.emitConstant(value{kind: text, s: p.stringLiteral()})
	case tokInteger, tokFloat:
		parse := parseInteger
		if p.consume().kind == tokFloat {
			parse = parseFloat
		}

		v, err := parse(image)
		if !p.dry {
			must(err)
		}
		return p.emitConstant(v)
	case tokTrue, tokFalse:
		return p.emitConstant(boolean(p.consume().kind == tokTrue))
	case tokNull:
		p.consume()
		return p.emitConstant(value{})
	}

	panic(p.unexpected(t, unaryTokens|setOf(tokPlus)))
}

// The checks below run during parsing, in Java's order, because the client sees the first one that
// fails. They are skipped in a dry run.

// requireBoolean returns an error unless o is boolean or a property, for which it emits a cast.
func (p *parser) requireBoolean(o operand) *Error {
	switch {
	case p.dry || o.isBoolean():
		return nil
	case o.class == classProperty:
		p.emit(opCast, 0)
		return nil
	}
	return &Error{parseException + "Expression will not result in a boolean value: " + p.render(o)}
}

// checkEqual rejects NULL, and TRUE or FALSE compared with a constant of another type.
func (p *parser) checkEqual(left, right operand) *Error {
	if p.dry {
		return nil
	}

	for _, o := range []operand{left, right} {
		if o.isConstant() && o.value.kind == null {
			return &Error{runtimeError + "'" + p.render(o) + "' cannot be compared."}
		}
	}

	if left.class == classLiteral && right.class == classConstant {
		return &Error{runtimeError + "'" + p.render(left) + "' cannot be compared with '" + p.render(right) + "'"}
	}
	return nil
}

// checkOrdered rejects operands without an order: everything except properties and numbers.
func (p *parser) checkOrdered(operands ...operand) *Error {
	if p.dry {
		return nil
	}

	for _, o := range operands {
		if o.isBoolean() || (o.class == classConstant && o.value.kind == text) {
			return &Error{runtimeError + "Value '" + p.render(o) + "' cannot be compared."}
		}
	}

	return nil
}

// checkBetween rejects constants that do not form a range. Java does not check that for NOT BETWEEN.
func (p *parser) checkBetween(left, low, high operand, not bool) *Error {
	if p.dry {
		return nil
	}

	if !not && low.isConstant() && high.isConstant() {
		if low.value.kind == null || high.value.kind == null {
			return &Error{runtimeError + "Illegal values of between, values can not be null!"}
		}
		if err := checkRange(low.value, high.value); err != nil {
			return err
		}
	}

	return p.checkOrdered(left, low, left, high)
}

func checkRange(low, high value) *Error {
	c, ok := compare(high, low)
	switch {
	case !ok:
		return &Error{notComparable(high, low)}
	case c < 0:
		return &Error{runtimeError + "Illegal values of between, left value(" + low.javaString() +
			") must less than or equal to right value(" + high.javaString() + ")"}
	}

	return nil
}

// notComparable is Java's error for two constants whose comparison failed.
func notComparable(l, r value) string {
	if l.kind == boolType {
		return wrongCast
	}
	s, other := l.s, r.kind
	if l.kind != text {
		s, other = r.s, l.kind
	}
	return runtimeError + numberFormat + notConverted(s, other)
}

// checkProperty rejects IN for anything but a property.
func (p *parser) checkProperty(left operand) *Error {
	if p.dry || left.class == classProperty {
		return nil
	}
	return &Error{runtimeError + "Expected a property for In expression, got: " + p.render(left)}
}
