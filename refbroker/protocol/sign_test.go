package protocol

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"slices"
	"testing"
)

// sent returns a command as the receiving node decodes it.
func sent(t *testing.T, c Command) *Command {
	t.Helper()

	frame, err := AppendCommand(nil, &c, MaxFrame)
	if err != nil {
		t.Fatal(err)
	}

	var back Command
	if err := DecodeCommand(frame[4:], &back); err != nil {
		t.Fatal(err)
	}
	return &back
}

func TestSign(t *testing.T) {
	t.Parallel()

	who := &Credentials{AccessKey: "alice", SecretKey: "secret-1", SecurityToken: "t"}
	right := NewSecret("secret-1")
	wrong := NewSecret("secret-2")
	h := fullSend
	for _, encoding := range []Encoding{JSON, Binary} {
		plain := Command{
			Code: CodeSendMessageV2, Version: Version, Fields: Fields{{"z", "last"}, {FieldAccessKey, "bob"}, {"empty", ""}},
			Header: &h, Body: []byte("body"), Encoding: encoding,
		}
		signed := sent(t, who.Sign(plain))
		if name, _ := signed.Fields.Get(FieldAccessKey); name != "alice" || plain.Fields[1].Value != "bob" ||
			!signed.SignedWith(right) {
			t.Errorf("%s signs %+v", name, signed)
		}
		if _, has := who.Sign(plain).Fields.Get("empty"); has != (encoding == JSON) {
			t.Errorf("encoding %d has the empty field: %t", encoding, has)
		}

		var back SendMessageRequestHeader
		if err := back.Decode(signed.Fields); err != nil || back != h {
			t.Errorf("%+v, %v, want %+v", back, err, h)
		}
		if signed.SignedWith(wrong) || sent(t, plain).SignedWith(right) {
			t.Error("anybody can sign")
		}

		for what, change := range map[string]func(*Command){
			"body":  func(c *Command) { c.Body[0]++ },
			"field": func(c *Command) { c.Fields[0].Value += "x" },
			"more":  func(c *Command) { c.Fields = append(c.Fields, Field{"zz", "more"}) },
			"again": func(c *Command) { c.Fields = append(c.Fields, Field{"z", "other"}) },
		} {
			c := sent(t, who.Sign(plain))
			change(c)
			if c.SignedWith(right) {
				t.Errorf("%s was changed", what)
			}
		}
	}
}

// The order of the fields is that of their keys, and old clients add one afterwards.
func TestSignature(t *testing.T) {
	t.Parallel()

	mac := hmac.New(sha1.New, []byte("secret"))
	mac.Write([]byte("alice" + "T" + "1" + "body"))
	signature := base64.StdEncoding.EncodeToString(mac.Sum(nil))
	c := &Command{
		Version: Version, Body: []byte("body"), Fields: Fields{
			{"queueId", "1"}, {"b", "T"}, {"Signature", signature}, {"AccessKey", "alice"},
		},
	}
	if !c.SignedWith(NewSecret("secret")) {
		t.Error("not as others sign")
	}

	c.Fields = append(c.Fields, Field{FieldUniqueKeyQuery, "true"})

	for version, want := range map[int32]bool{lastWithUniqueKeyFlag: true, lastWithUniqueKeyFlag + 1: false} {
		c.Version = version
		if c.SignedWith(NewSecret("secret")) != want {
			t.Errorf("version %d: signed %t", version, !want)
		}
	}

	mac.Reset()
	mac.Write([]byte("20250101T000000Z"))
	if s := NewSecret("secret"); !s.Signed("20250101T000000Z", mac.Sum(nil)) ||
		s.Signed("20250101T000001Z", mac.Sum(nil)) || s.Signed("20250101T000000Z", nil) {
		t.Error("texts are not signed as they should")
	}
}

func TestSignedWithDoesNotAllocate(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector makes pools forget")
	}

	h := fullSend
	who := &Credentials{AccessKey: "alice", SecretKey: "secret"}
	c := sent(t,
		who.Sign(Command{Code: CodeSendMessageV2, Version: Version, Header: &h, Body: make([]byte, 1024), Encoding: Binary}))
	secret := NewSecret("secret")
	ok := true
	if n := testing.AllocsPerRun(200, func() { ok = ok && c.SignedWith(secret) }); n > 0 || !ok {
		t.Errorf("%v allocations, signed %t", n, ok)
	}
	if !slices.ContainsFunc(c.Fields, func(f Field) bool { return f.Key == "b" }) {
		t.Error("the fields are gone")
	}
}

// TestBoundSignature: every change below keeps the signed text, and so a plain signature.
func TestBoundSignature(t *testing.T) {
	t.Parallel()

	secret := NewSecret("secret")
	for name, change := range map[string]func(*Command){
		"another code": func(c *Command) { c.Code = CodeAuthListUser },
		"another key":  func(c *Command) { c.Fields[slices.Index(c.Fields, Field{"topic", "ab"})].Key = "username" },
		"a split value": func(c *Command) {
			c.Fields.Set("topic", "a")
			c.Fields.Set("username", "b")
		},
		"value into body": func(c *Command) {
			c.Fields.Set("topic", "a")
			c.Body = []byte("b")
		},
		"an empty field": func(c *Command) { c.Fields.Set("filter", "") },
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

			change(&c)
			if c.SignedWith(secret) == bound {
				t.Errorf("%s, bound %t: accepted is %t", name, bound, bound)
			}
		}
	}
}
