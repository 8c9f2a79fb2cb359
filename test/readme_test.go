package test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

var (
	linkForm    = regexp.MustCompile(`\]\(([^)#:]*)(#[^)]*)?\)|src="([^":]+)"`)
	headingForm = regexp.MustCompile(`(?m)^#+ (.*)$`)
	notInAnchor = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// findPages returns the files that match the patterns, which are relative to the top of the repository.
func findPages(t *testing.T, patterns ...string) (pages []string) {
	t.Helper()

	for _, pattern := range patterns {
		matches, err := filepath.Glob(filepath.Join(root(t), pattern))
		if err != nil || len(matches) == 0 {
			t.Fatalf("no file matches %s: %v", pattern, err)
		}
		pages = append(pages, matches...)
	}

	return pages
}

// TestLinks checks that the files and headings exist that the README and the pages in docs link to.
func TestLinks(t *testing.T) {
	t.Parallel()

	for _, page := range findPages(t, "*.md", "docs/*.md", "docs/*/*.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}

		for _, m := range linkForm.FindAllStringSubmatch(string(text), -1) {
			target := page // of a link to a heading of the same page
			if file := m[1] + m[3]; file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s points to %s, which is not there", page, target)
			} else if m[2] != "" && !hasHeading(t, target, m[2]) {
				t.Errorf("%s points to %s of %s, which has no such heading", page, m[2], target)
			}
		}
	}
}

// hasHeading reports whether GitHub gives a heading of the page this anchor.
func hasHeading(t *testing.T, page, anchor string) bool {
	t.Helper()

	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	return slices.ContainsFunc(headingForm.FindAllStringSubmatch(string(text), -1), func(m []string) bool {
		name := notInAnchor.ReplaceAllString(strings.ToLower(m[1]), "")
		return anchor == "#"+strings.ReplaceAll(name, " ", "-")
	})
}

// Each Chinese page has the same code blocks as its original, so that the tests of the original's commands cover it too.
func TestTranslationsHaveTheSameCode(t *testing.T) {
	t.Parallel()

	codeOf := func(page string) []string {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		return regexp.MustCompile("(?s)```.*?```").FindAllString(string(text), -1)
	}

	originals := findPages(t, "docs/start/*.md", "docs/guides/*.md", "docs/README.md")
	for _, page := range findPages(t, "docs/zh/*.md") {
		i := slices.IndexFunc(originals, func(o string) bool { return filepath.Base(o) == filepath.Base(page) })
		if i < 0 {
			t.Errorf("%s has no original", page)
		} else if diff := cmp.Diff(codeOf(originals[i]), codeOf(page)); diff != "" {
			t.Errorf("%s has other code blocks than its original (-original +translation):\n%s", page, diff)
		}
	}
}

// The code on the page for applications is part of the files that test/dev runs. Each block follows a link to its file.
func TestApplicationExamples(t *testing.T) {
	t.Parallel()

	page := readFile(t, "docs/guides/test-your-application.md")
	blocks := regexp.MustCompile("(?s)```(?:java|python|yaml)\n(.*?)```").FindAllStringSubmatchIndex(page, -1)
	if len(blocks) < 4 {
		t.Errorf("the page has %d examples, want those of JUnit, Spring Boot, pytest and Compose", len(blocks))
	}

	for _, at := range blocks {
		links := linkForm.FindAllStringSubmatch(page[:at[0]], -1)
		file := filepath.Join("docs/guides", links[len(links)-1][1])
		if code := page[at[2]:at[3]]; !strings.Contains(readFile(t, file), code) {
			t.Errorf("%s does not contain this code of the page:\n%s", file, code)
		}
	}
}

// CI ends with the command that the README gives, and the README's first
// command is the one that the program names.
func TestReadmeCommands(t *testing.T) {
	t.Parallel()

	readme := readFile(t, "README.md")
	ci := strings.TrimSpace(readFile(t, ".ci/run"))
	last := ci[strings.LastIndexByte(ci, '\n')+1:]
	const tests = "go test ./..."
	if !strings.Contains(readme, "| pass the tests | `"+tests+"` |") || !strings.HasSuffix(last, tests) {
		t.Errorf("the README's test command and CI's last line %q differ", last)
	}

	// TestNoArguments in e2e checks that the program suggests the same command.
	_, firstBlock, _ := strings.Cut(readme, "```")
	firstBlock, _, _ = strings.Cut(firstBlock, "```")
	if !strings.Contains(firstBlock, "./cmd/rmqbench run flashsale.yaml") {
		t.Error("the README does not open with the one command")
	}
}
