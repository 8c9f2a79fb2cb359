package load

import (
	"strings"
)

// contains is a filter that looks for a text among the properties.
type contains struct {
	text  string
	names []string
}

func (c contains) Match(properties string) bool { return strings.Contains(properties, c.text) }
func (c contains) Properties() []string         { return c.names }
