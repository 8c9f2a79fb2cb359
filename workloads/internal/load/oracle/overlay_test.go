package oracle

import (
	"encoding/json"
	"flag"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"rmqbench/internal/mutation"
)

var wantedDefects = flag.String("defects", "", "a pattern of the planted defects to search for, such as *")

const (
	repository = "../../../.."
	// defectVariable names the active defect of a process. The overlay has all of them, so that one build is enough.
	defectVariable = "ORACLE_DEFECT"
)

// plantDefects returns the changed and the added files by their paths in the repository.
func plantDefects(t *testing.T) map[string]string {
	mutations := map[string]mutation.Mutation{}
	for _, d := range defects {
		mutations[d.name] = d.mutation
	}
	if len(mutations) != len(defects) {
		t.Fatal("each defect needs a name of its own")
	}

	files, err := mutation.Plant(os.DirFS(repository), defectVariable, mutations)
	if err != nil {
		t.Fatalf("adapt defects_test.go to the code:\n%v", err)
	}
	return files
}

func TestDefectsApply(t *testing.T) {
	t.Parallel()
	for name, source := range plantDefects(t) {
		if _, err := parser.ParseFile(token.NewFileSet(), name, source, 0); err != nil {
			t.Error(err)
		}
	}
}

// buildWithDefects returns the path of this package's tests, built with the overlay.
func buildWithDefects(t *testing.T) string {
	dir := t.TempDir()
	replace := map[string]string{}

	write := func(name, content string) string {
		name = filepath.Join(dir, strings.ReplaceAll(name, "/", "-"))
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	for name, source := range plantDefects(t) {
		replace[filepath.Join(repository, name)] = write(name, source)
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}

	program := filepath.Join(dir, "oracle.test")
	build := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-overlay",
		write("overlay.json", string(overlay)), "-o", program)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	return program
}

func TestDefectsAreFound(t *testing.T) {
	if *wantedDefects == "" {
		t.Skip("`make oracle-defects` runs it")
	}

	program := buildWithDefects(t)
	difference := regexp.MustCompile(`seed (\d+): (.*)`)

	run := func(defect, from string, seeds uint64) ([]byte, error) {
		cmd := exec.CommandContext(t.Context(), program, "-test.run=^TestSeeds$", "-test.failfast", "-test.cpu=1", "-from",
			from, "-seeds", fmt.Sprint(seeds))
		cmd.Env = append(os.Environ(), defectVariable+"="+defect)
		return cmd.CombinedOutput()
	}

	wanted := where(defects, func(d defect) bool {
		matches, _ := path.Match(*wantedDefects, d.name)
		return matches
	})
	if wanted == nil {
		t.Fatalf("no defect matches %q", *wantedDefects)
	}

	for _, d := range wanted {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			out, err := run(d.name, fmt.Sprint(*firstSeed), *seedCount)
			found := difference.FindStringSubmatch(string(out))

			// The verdict is compared last, so it comes first only if nothing but the run's own conservation laws noticed.
			if found == nil || strings.HasPrefix(found[2], "verdict.status is invalid") {
				t.Fatalf("the reference has not found that %s: %v\n%s", d.effect, err, out)
			}
			if _, err := run("", found[1], 1); err != nil {
				t.Fatalf("seed %s also fails without the defect", found[1])
			}

			fmt.Printf("%-24s seed %-4s %.110s\n", d.name, found[1], found[2])
		})
	}
}
