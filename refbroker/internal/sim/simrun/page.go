package main

import (
	"fmt"
	"os"
	"strings"
)

const page = "docs/internals/simulation.md"

// writeSection prints text, and puts it between the markers of a section of the page.
func writeSection(name, text string) error {
	fmt.Print(text)
	old, err := os.ReadFile(page)
	if err != nil {
		return err
	}

	begin := "<!-- begin " + name + " -->\n"
	end := "<!-- end " + name + " -->\n"
	before, rest, _ := strings.Cut(string(old), begin)
	_, after, ok := strings.Cut(rest, end)
	if !ok {
		return fmt.Errorf("%s lacks %q or %q", page, begin, end)
	}

	return os.WriteFile(page, []byte(before+begin+text+end+after), 0o644)
}
