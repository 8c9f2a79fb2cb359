package results

import (
	"fmt"
	"strings"
)

// MaxListedNames bounds the topics, groups or generators that a message names.
const MaxListedNames = 20

// ListNames joins names with commas. If there are more than MaxListedNames, it replaces the names
// in the middle by their number.
func ListNames(names []string) string {
	if len(names) <= MaxListedNames {
		return strings.Join(names, ", ")
	}
	first := strings.Join(names[:MaxListedNames-1], ", ")
	return fmt.Sprintf("%s, … (+%d), %s", first, len(names)-MaxListedNames, names[len(names)-1])
}
