package clientgo

import (
	"cmp"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
)

// checkSubscription returns an error for a tag to which the client cannot subscribe. It writes tags into the JSON of its
// heartbeat without escaping them, so that the member would never register.
func checkSubscription(c *workloads.Consumer) error {
	needsEscape := func(r rune) bool { return r < ' ' || r == '"' || r == '\\' }
	for _, tag := range workloads.SelectedTags(c.Tags) {
		if strings.ContainsFunc(tag, needsEscape) {
			return i18n.Errorf("consumer group %s: client-go cannot subscribe to the tag %s, because it has a quotation mark, "+
				"a backslash or a control character; use %s wire or %s client-java", c.Name, i18n.Quote(tag), option.Driver, option.Driver)
		}
	}
	return nil
}

// tagExpression returns the expression with which the client receives the tags of a subscription.
//
// Java's broker filters by the hash codes that a client reports. client-go computes them from UTF-8 instead of UTF-16, so
// it would get no message whose tag is not ASCII. For each such tag, the expression therefore also names an ASCII tag with
// the right code. The client still compares the text of each tag that it receives.
func tagExpression(subscription string) string {
	parts := []string{cmp.Or(subscription, "*")}
	for _, tag := range workloads.SelectedTags(subscription) {
		if isASCII := utf8.RuneCountInString(tag) == len(tag); !isASCII {
			parts = append(parts, tagWithHash(javaHash(tag)))
		}
	}
	return strings.Join(parts, " || ")
}

// tagWithHash returns an ASCII tag whose hash code in Java is hash. That code is a number in base 31, so the tag adds the
// digits of the missing amount to the last characters of a fixed text. Seven digits hold 32 bits.
func tagWithHash(hash int32) string {
	const base = "hash-0000000"
	tag := []byte(base)
	missing := uint32(hash - javaHash(base))
	for i := len(tag) - 1; missing > 0; i-- {
		tag[i] += byte(missing % 31)
		missing /= 31
	}
	return string(tag)
}

// javaHash is Java's String.hashCode.
func javaHash(text string) (hash int32) {
	for _, unit := range utf16.Encode([]rune(text)) {
		hash = 31*hash + int32(unit)
	}
	return hash
}
