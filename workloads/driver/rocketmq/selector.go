package rocketmq

import (
	"slices"
	"strings"
	"sync"
	"unsafe"

	"rmqbench/workloads/driver"
)

// SQLFilter is a compiled SQL92 expression, such as those of package refbroker/filter.
type SQLFilter interface {
	// Match takes properties in the broker's encoding: name \x01 value \x02 name …
	Match(properties string) bool
	// Properties returns the names of the properties that the expression uses.
	Properties() []string
}

// tagsProperty is the property in which RocketMQ keeps the tag.
const tagsProperty = "TAGS"

// NewSelector returns a selector that evaluates f on a message as a broker sees it.
func NewSelector(f SQLFilter) driver.Selector {
	return &selector{filter: f, buffers: sync.Pool{New: func() any { return new([]byte) }}}
}

type selector struct {
	filter  SQLFilter
	buffers sync.Pool
}

func (s *selector) Match(tag string, properties []driver.Property) bool {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)
	b := (*buf)[:0]
	if tag != "" {
		b = appendProperty(b, tagsProperty, tag)
	}
	for _, p := range properties {
		b = appendProperty(b, p.Name, p.Value)
	}
	*buf = b
	return s.filter.Match(unsafe.String(unsafe.SliceData(b), len(b)))
}

func appendProperty(b []byte, name, value string) []byte {
	return append(append(append(append(b, name...), 1), value...), 2)
}

// SystemProperties relies on all names in Java's MessageConst being upper case or beginning with two
// underscores.
func (s *selector) SystemProperties() []string {
	return slices.DeleteFunc(slices.Clone(s.filter.Properties()), func(name string) bool {
		return name == tagsProperty || !strings.HasPrefix(name, "__") && strings.ToUpper(name) != name
	})
}
