//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

var (
	// typedForm finds a command in the documentation, up to a comment or the next command.
	typedForm = regexp.MustCompile("rmqbench ([a-z][^\n`#|;]*)")
	goesOn    = regexp.MustCompile(`\\\n[ #]*`)
	wordForm  = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|[^\s'"])+`)
)

// documented returns the commands of this program in a page, each as its arguments.
func documented(t *testing.T, page string) (all [][]string) {
	t.Helper()

	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	for _, m := range typedForm.FindAllStringSubmatch(goesOn.ReplaceAllString(string(text), ""), -1) {
		line, _, _ := strings.Cut(m[1], "   ") // in workloads, a description follows the command
		args := wordForm.FindAllString(line, -1)
		for i := range args {
			args[i] = strings.NewReplacer(`'`, "", `"`, "").Replace(args[i])
		}
		all = append(all, args)
	}

	return all
}

var builtInWorkloads = sync.OnceValue(language.Library)

// isRunnable reports whether a command runs a built-in workload, has no placeholders, and needs only Go.
func isRunnable(args []string) bool {
	if len(args) < 2 || !slices.Contains([]string{"run", "capacity", "compare"}, args[0]) {
		return false
	}
	own := func(arg string) bool {
		needsJava := strings.Contains(arg, "client-java") // even its dry run needs a JDK and the jars
		return strings.ContainsAny(arg, "…$") || strings.HasSuffix(arg, ".yaml") || needsJava
	}
	name := strings.TrimSuffix(filepath.Base(args[1]), ".yaml") + ".yaml"
	return !slices.ContainsFunc(args[2:], own) &&
		slices.ContainsFunc(builtInWorkloads(), func(e language.Entry) bool { return e.Name == name })
}

// The flags of every documented command exist, and its dry run succeeds.
func TestDocumentedCommands(t *testing.T) {
	t.Parallel()

	begun := 0
	for _, pattern := range []string{
		"README.md", "docs/*.md", "docs/*/*.md", "workloads/library/*.yaml", "profiles/library/*.yaml", ".github/workflows/*.yml",
	} {
		pages, err := filepath.Glob(filepath.Join("../..", pattern))
		if err != nil || len(pages) == 0 {
			t.Fatalf("no %s: %v", pattern, err)
		}

		for _, page := range pages {
			for _, args := range documented(t, page) {
				checkFlags(t, page, args)
				if !isRunnable(args) {
					continue
				}

				begun++
				_, stderr, code := executeWith(t, map[string]string{runner.SecretKeyEnv: "hush"}, append(args, "--dry-run")...)
				if code != exitOK {
					t.Errorf("%s: %q ends with %d: %s", page, args, code, stderr)
				}
			}
		}
	}

	if begun < 40 {
		t.Errorf("only %d commands were found", begun)
	}
}

func checkFlags(t *testing.T, page string, args []string) {
	t.Helper()

	cmd, rest, err := newRoot(&state{}).Find(args)
	if err != nil || !cmd.HasParent() { // a sentence about the program
		return
	}

	for _, arg := range rest {
		name, isFlag := strings.CutPrefix(arg, "--")
		name, _, _ = strings.Cut(name, "=")
		if isFlag && name != "help" && cmd.Flag(name) == nil {
			t.Errorf("%s: %q: %s has no flag --%s", page, args, cmd.Name(), name)
		}
	}
}
