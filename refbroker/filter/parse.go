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
	depth       int      // nesting, see enter
	names       map[string]int
}

// selector parses the whole expression.
func (p *parser) selector() *Error {
	o, err := p.or()
	if err != nil {
		return err
	}
	_, err = p.requireBoolean(o)
	return err
}

// peekToken returns the token n positions ahead.
func (p *parser) peekToken(n int) (token, *Error) {
	for p.n <= n {
		t, err := p.lexer.next()
		if err != nil {
			return token{}, err
		}
		p.ahead[p.n] = t
		p.n++
	}
	return p.ahead[n], nil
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
func (p *parser) expect(k tokenKind) (token, *Error) {
	t, err := p.peekToken(0)
	if err != nil {
		return t, err
	}
	if t.kind != k {
		return t, p.unexpected(t, setOf(k))
	}
	return p.consume(), nil
}

// Nesting is counted like Java's stack frames: a parenthesis costs as much as five signs or NOTs.
const (
	maxDepth   = 6000
	parenDepth = 5
)

func (p *parser) enter(cost int) *Error {
	if p.depth += cost; p.depth > maxDepth {
		return &Error{stackOverflow}
	}
	return nil
}

func (p *parser) or() (operand, *Error)  { return p.chain(tokOr, opOrJump, opOr, p.and) }
func (p *parser) and() (operand, *Error) { return p.chain(tokAnd, opAndJump, opAnd, p.equality) }

// chain parses operands that are joined by AND or by OR.
func (p *parser) chain(operator tokenKind, jump, op opcode, side func() (operand, *Error)) (operand, *Error) {
	left, err := side()
	for err == nil {
		var t token
		if t, err = p.peekToken(0); err != nil {
			break
		}
		if t.kind != operator {
			p.expected |= setOf(operator)
			return left, nil
		}
		p.consume()
		left, err = p.logic(left, jump, op, side)
	}
	return operand{}, err
}

// logic parses the right side of AND or OR. Java checks that the left side is boolean only after it has parsed
// the right one.
func (p *parser) logic(left operand, jump, op opcode, side func() (operand, *Error)) (operand, *Error) {
	left, leftErr := p.requireBoolean(left)
	at := p.emit(jump, 0)
	right, err := side()
	if err != nil {
		return operand{}, err
	}
	if leftErr != nil {
		return operand{}, leftErr
	}
	if _, err := p.requireBoolean(right); err != nil {
		return operand{}, err
	}
	p.emit(op, 0)
	p.patchJump(at)
	return p.booleanResult(left), nil
}

func (p *parser) equality() (operand, *Error) {
	left, err := p.comparison()
	for err == nil {
		var t token
		if t, err = p.peekToken(0); err != nil {
			break
		}
		switch t.kind {
		case tokEqual, tokNotEqual:
			p.consume()
			left, err = p.equal(left, t.kind == tokNotEqual)
		case tokIs:
			left, err = p.isNull(left)
		default:
			p.expected |= setOf(tokIs, tokEqual, tokNotEqual)
			return left, nil
		}
	}
	return operand{}, err
}

func (p *parser) equal(left operand, not bool) (operand, *Error) {
	right, err := p.comparison()
	if err != nil {
		return operand{}, err
	}
	if err := p.checkEqual(left, right); err != nil {
		return operand{}, err
	}
	p.emit(opEqual, 0)
	return p.negateIf(left, not), nil
}

// negateIf returns the result of the operation that starts at left, negated if not is set.
func (p *parser) negateIf(left operand, not bool) operand {
	if not {
		p.emit(opNot, 0)
	}
	return p.booleanResult(left)
}

func (p *parser) isNull(left operand) (operand, *Error) {
	second, err := p.peekToken(1)
	if err != nil {
		return operand{}, err
	}
	p.consume()
	if second.kind != tokNull {
		if second.kind != tokNot {
			return operand{}, p.unexpected(second, setOf(tokNot, tokNull))
		}
		p.consume()
	}
	if _, err := p.expect(tokNull); err != nil {
		return operand{}, err
	}
	p.emit(opIsNull, 0)
	return p.negateIf(left, second.kind == tokNot), nil
}

// comparisonTokens are the tokens that begin a comparison operator.
var comparisonTokens = setOf(tokNot, tokBetween, tokIn, tokContains, tokStartsWith, tokEndsWith,
	tokGreater, tokAtLeast, tokLess, tokAtMost)

func (p *parser) comparison() (operand, *Error) {
	left, err := p.unary()
	for err == nil {
		var t token
		if t, err = p.peekToken(0); err != nil {
			break
		}
		if comparisonTokens&setOf(t.kind) == 0 {
			p.expected |= comparisonTokens
			return left, nil
		}
		not := t.kind == tokNot
		if not {
			var second token
			if second, err = p.peekToken(1); err != nil {
				break
			}
			if setOf(second.kind)&setOf(tokBetween, tokIn, tokContains, tokStartsWith, tokEndsWith) == 0 {
				return operand{}, p.unexpected(t, comparisonTokens&^setOf(tokNot))
			}
			p.consume()
		}
		left, err = p.comparisonTail(left, p.consume().kind, not)
	}
	return operand{}, err
}

// comparisonTail parses what follows a comparison operator.
func (p *parser) comparisonTail(left operand, op tokenKind, not bool) (operand, *Error) {
	switch op {
	case tokBetween:
		return p.between(left, not)
	case tokIn:
		return p.in(left, not)
	case tokContains, tokStartsWith, tokEndsWith:
		s, err := p.stringLiteral()
		if err != nil {
			return operand{}, err
		}
		p.emit(opContains+opcode(op-tokContains)*2+asOp(not), p.textConstant(s))
		return p.booleanResult(left), nil
	}
	right, err := p.unary()
	if err != nil {
		return operand{}, err
	}
	if err := p.checkOrdered(left, right); err != nil {
		return operand{}, err
	}
	p.emit(opGreater+opcode(op-tokGreater), 0)
	return p.booleanResult(left), nil
}

func asOp(not bool) opcode {
	if not {
		return 1
	}
	return 0
}

func (p *parser) between(left operand, not bool) (operand, *Error) {
	low, err := p.unary()
	if err != nil {
		return operand{}, err
	}
	if _, err := p.expect(tokAnd); err != nil {
		return operand{}, err
	}
	high, err := p.unary()
	if err != nil {
		return operand{}, err
	}
	if err := p.checkBetween(left, low, high, not); err != nil {
		return operand{}, err
	}
	p.emit(opBetween+asOp(not), 0)
	return p.booleanResult(left), nil
}

func (p *parser) in(left operand, not bool) (operand, *Error) {
	if _, err := p.expect(tokOpen); err != nil {
		return operand{}, err
	}
	var list []string
	for {
		s, err := p.stringLiteral()
		if err != nil {
			return operand{}, err
		}
		if !p.dry {
			list = append(list, s)
		}
		t, err := p.peekToken(0)
		if err != nil {
			return operand{}, err
		}
		if t.kind != tokComma {
			p.expected |= setOf(tokComma)
			break
		}
		p.consume()
	}
	if _, err := p.expect(tokClose); err != nil {
		return operand{}, err
	}
	if err := p.checkProperty(left); err != nil {
		return operand{}, err
	}
	p.emit(opIn+asOp(not), p.addList(list))
	return p.booleanResult(left), nil
}

func (p *parser) unary() (operand, *Error) {
	t, err := p.peekToken(0)
	if err != nil {
		return operand{}, err
	}
	switch t.kind {
	case tokPlus:
		return p.plus(t)
	case tokMinus, tokNot:
		p.consume()
	default:
		return p.primary(t)
	}
	if err := p.enter(1); err != nil {
		return operand{}, err
	}
	o, err := p.unary()
	p.depth--
	if err != nil {
		return operand{}, err
	}
	if t.kind == tokMinus {
		p.emit(opNegate, 0)
		return operand{start: o.start, end: len(p.code), class: classNumber}, nil
	}
	if o, err = p.requireBoolean(o); err != nil {
		return operand{}, err
	}
	p.emit(opNot, 0)
	return p.booleanResult(o), nil
}

// plus parses a unary plus. Java first checks the grammar of the operand by lookahead, and reports the error at
// the sign if that fails.
func (p *parser) plus(t token) (operand, *Error) {
	if !p.dry && t.start >= p.checkedUpTo {
		if err := p.tryPlus(t); err != nil {
			return operand{}, err
		}
	}
	p.consume()
	if err := p.enter(1); err != nil {
		return operand{}, err
	}
	o, err := p.unary()
	p.depth--
	return o, err
}

// tryPlus parses the operand of a plus sign in a dry run.
func (p *parser) tryPlus(t token) *Error {
	saved := *p
	p.dry = true
	_, err := p.plus(t)
	end := p.at
	if p.n > 0 {
		end = p.ahead[0].start
	}
	*p = saved
	switch {
	case err == nil:
		p.checkedUpTo = end
		return nil
	case strings.HasPrefix(err.Message, syntaxError):
		return p.unexpected(t, unaryTokens)
	}
	return err
}

// unaryTokens begin an operand, except the plus sign.
var unaryTokens = setOf(tokNot, tokTrue, tokFalse, tokNull, tokInteger, tokFloat, tokString, tokName, tokOpen, tokMinus)

func (p *parser) primary(t token) (operand, *Error) {
	switch t.kind {
	case tokOpen:
		return p.parenthesis()
	case tokName:
		p.consume()
		return p.emitProperty(p.lexer.text[t.start:t.end]), nil
	case tokString:
		s, err := p.stringLiteral()
		return p.emitConstant(value{kind: text, s: s}), err
	case tokInteger, tokFloat:
		p.consume()
		return p.number(t)
	case tokTrue, tokFalse:
		p.consume()
		return p.emitConstant(boolean(t.kind == tokTrue)), nil
	case tokNull:
		p.consume()
		return p.emitConstant(value{}), nil
	}
	return operand{}, p.unexpected(t, unaryTokens|setOf(tokPlus))
}

func (p *parser) parenthesis() (operand, *Error) {
	p.consume()
	if err := p.enter(parenDepth); err != nil {
		return operand{}, err
	}
	o, err := p.or()
	p.depth -= parenDepth
	if err == nil {
		_, err = p.expect(tokClose)
	}
	return o, err
}

func (p *parser) number(t token) (operand, *Error) {
	if p.dry {
		return operand{}, nil
	}
	image := p.lexer.text[t.start:t.end]
	parse := parseInteger
	if t.kind == tokFloat {
		parse = parseFloat
	}
	v, err := parse(image)
	if err != nil {
		return operand{}, err
	}
	return p.emitConstant(v), nil
}

func (p *parser) stringLiteral() (string, *Error) {
	t, err := p.expect(tokString)
	if err != nil {
		return "", err
	}
	return strings.ReplaceAll(p.lexer.text[t.start+1:t.end-1], "''", "'"), nil
}
