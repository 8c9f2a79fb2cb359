package results

import (
	"strconv"
	"strings"
)

// Cells protects a CSV row against formula injection, in place: a cell that a spreadsheet would interpret
// as a formula is prefixed with ', unless it is a number. Names may come from untrusted archives.
func Cells(row ...string) []string {
	for i, text := range row {
		if strings.IndexAny(text, "=+-@\t\r") != 0 {
			continue
		}
		if _, err := strconv.ParseFloat(text, 64); err != nil {
			row[i] = "'" + text
		}
	}

	return row
}
