package filter

// The checks in this file run during parsing, in Java's order, because the client sees the first one that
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
		if o.isBoolean() || o.class == classConstant && o.value.kind == text {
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
