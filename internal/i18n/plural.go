package i18n

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// forms matches "{singular|plural}". Its groups are the numbers of the arguments that choose, if any, and the two forms.
var forms = regexp.MustCompile(`\{(?:([\d,]+):)?([\w ]+)\|([\w ]+)\}`)

// verbOrForms matches the parts of a format that ChooseForms reads.
var verbOrForms = regexp.MustCompile(Verb.String() + "|" + forms.String())

// ChooseForms returns the format for fmt in which each "{singular|plural}" is replaced by one of its forms. The singular is
// chosen if the preceding argument is printed as "1":
//
//	%d {message was|messages were} lost
//
// Words that depend on earlier arguments begin with the numbers of those arguments, of which any may be "1":
//
//	%d of %d {pod|pods} {1,2:is|are} ready
//
// A form consists of words and spaces. All other braces are ordinary text.
func ChooseForms(format string, args []any) string {
	if !strings.Contains(format, "|") {
		return format
	}

	var seen int      // arguments so far
	var ones []string // the numbers of those that are printed as "1"
	return verbOrForms.ReplaceAllStringFunc(format, func(part string) string {
		if groups := forms.FindStringSubmatch(part); groups != nil {
			for number := range strings.SplitSeq(cmp.Or(groups[1], strconv.Itoa(seen)), ",") {
				if slices.Contains(ones, number) {
					return groups[2]
				}
			}
			return groups[3]
		}

		if part != "%%" && seen < len(args) {
			seen++
			if fmt.Sprintf(part, args[seen-1]) == "1" {
				ones = append(ones, strconv.Itoa(seen))
			}
		}
		return part
	})
}

// CodeOf returns the code of the messages with a format, which is the format in the plural.
func CodeOf(format string) string { return ChooseForms(format, nil) }
