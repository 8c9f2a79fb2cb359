// Package filter implements RocketMQ's SQL92 message filter, and the bloom filter in consume queue extensions.
// An expression is compiled once to a stack machine, which evaluates it on the encoded properties of a message
// without allocating.
//
// The language, results and error texts are those of Java's filter module (SelectorParser.jj,
// expression/*.java, util/BloomFilter.java), including its quirks:
//
//   - A selector ends where no operator follows: "a = 1 b ?" is "a = 1".
//   - Integers have no leading zeros, so "a = 007" is "a = 0" and a remainder.
//   - A line comment needs its end of line; without one, "--" is two minus signs.
//   - NOT binds tighter than comparison: "NOT a > 5" is rejected.
//   - Property values are strings. Java's parsers convert them to the type that they are compared with.
//   - Logic is three-valued. A missing property is unknown, and a failed conversion is an error, which does not
//     match.
//
// # Differences from Java
//
// Java's parser and evaluator recurse, and depend on the size of the thread's stack. Here nesting is limited to
// about what a Java broker manages (1,200 parentheses, or 6,000 signs and NOTs), with Java's error. Evaluation
// has no limit, so a chain of more than about 8,000 operators works, which Java would compile and then never
// match. Error texts are truncated to 16 KiB.
package filter

import (
	"strings"
	"sync"
	"unicode/utf8"
)

// Filter is a compiled expression. It is safe for concurrent use.
type Filter struct {
	program
	machines sync.Pool
}

// Error says why an expression was rejected. Message is what Java's broker sends to the client: the class and
// message of an exception.
type Error struct{ Message string }

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// maxMessage bounds the text of an error, which quotes the expression.
const maxMessage = 16 << 10

// Compile compiles an expression. Errors are of type *Error.
func Compile(expression string) (*Filter, error) {
	if !utf8.ValidString(expression) {
		expression = strings.ToValidUTF8(expression, "\uFFFD")
	}

	p := parser{lexer: lexer{text: expression}, program: program{propertyIndex: map[string]int{}}}
	if err := catch(func() { must(p.requireBoolean(p.or())) }); err != nil {
		if len(err.Message) > maxMessage {
			err.Message = strings.ToValidUTF8(err.Message[:maxMessage], "")
		}
		return nil, err
	}

	f := &Filter{program: p.program}
	f.finish()
	f.machines.New = func() any { return newMachine(&f.program) }
	return f, nil
}

// Match reports whether the expression is true for a message with these properties, encoded as in a record:
// name \x01 value \x02 name …
func (f *Filter) Match(properties string) bool {
	return f.run(properties).isBool(true)
}

// Properties returns the names of the properties that the expression reads.
func (f *Filter) Properties() []string { return f.properties }

// run returns the value of the expression: a boolean, null if it is unknown, or failed.
func (f *Filter) run(properties string) value {
	m := f.machines.Get().(*machine)
	v := m.run(properties)
	m.reset()
	f.machines.Put(m)
	return v
}
