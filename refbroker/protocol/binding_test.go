package protocol

import (
	"slices"
	"testing"
)

// TestBoundSignature: every change below keeps the signed text, and so a plain signature.
func TestBoundSignature(t *testing.T) {
	t.Parallel()
	secret := NewSecret("secret")
	for name, change := range map[string]func(*Command){
		"another code":    func(c *Command) { c.Code = CodeAuthListUser },
		"another key":     func(c *Command) { c.Fields[slices.Index(c.Fields, Field{"topic", "ab"})].Key = "username" },
		"a split value":   func(c *Command) { c.Fields.Set("topic", "a"); c.Fields.Set("username", "b") },
		"value into body": func(c *Command) { c.Fields.Set("topic", "a"); c.Body = []byte("b") },
		"an empty field":  func(c *Command) { c.Fields.Set("filter", "") },
		"no binding": func(c *Command) {
			binding, _ := c.Fields.Get(fieldBinding)
			c.Fields.Set(fieldBinding, "")
			c.Fields.Set("0", binding)
			c.Code = CodeAuthListUser
		},
	} {
		for _, bound := range []bool{false, true} {
			who := &Credentials{AccessKey: "node", SecretKey: "secret", Bound: bound}
			// A client of a proxy chooses the first field, to move the binding from the start of the signed text.
			c := who.Sign(Command{Code: CodeGetTopicConfig, Fields: Fields{{" ", "x"}, {"topic", "ab"}}})
			if _, ok := c.BoundAt(); ok != bound || !c.SignedWith(secret) {
				t.Fatalf("bound %t: %q is not accepted as it is", bound, c.Fields)
			}
			if change(&c); c.SignedWith(secret) == bound {
				t.Errorf("%s, bound %t: accepted is %t", name, bound, bound)
			}
		}
	}
}
