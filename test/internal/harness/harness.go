// Package harness is what the suites below test/ share: it builds the programs, and starts processes, JVMs and
// clusters. Whatever it starts ends with the test.
package harness

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"testing"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/eventually"
)

// Timeout bounds the waits that do not poll, such as that for a process to exit.
const Timeout = eventually.Timeout

// Main runs the tests of a package, parallel of them at a time unless -parallel is given. Tests that mostly wait need
// more than go test's default, which is the number of CPUs.
func Main(m *testing.M, parallel int) {
	// The user's environment must choose neither the target nor the language.
	err := errors.Join(os.Unsetenv("NAMESRV_ADDR"), os.Setenv("LC_MESSAGES", "C"), flag.Set("test.parallel", strconv.Itoa(parallel)))
	if err != nil {
		panic(err)
	}
	m.Run()
}

// Must ends the test if err is not nil.
func Must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Expect returns nil if ok is true, and otherwise a formatted error. It turns a condition into a check for eventually.NoError.
func Expect(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// Attempt runs a scenario that races against a timeout of the code under test until it succeeds, at most five times.
// A stalled machine spoils single attempts; a defect fails all of them.
func Attempt(t testing.TB, scenario func() error) {
	t.Helper()

	const maxAttempts = 5
	for n := 1; ; n++ {
		err := scenario()
		if err == nil {
			return
		}
		if n == maxAttempts {
			t.Fatalf("all %d attempts failed, the last: %v", n, err)
		}
		t.Logf("attempt %d: %v", n, err)
	}
}

// RunConcurrently runs subtests n at a time, within one of go test's parallel slots. As parallel tests they would
// queue behind other tests while their shared cluster idles, and an idle Java broker still uses CPU time.
func RunConcurrently[F any](t *testing.T, n int, parts map[string]F, run func(*testing.T, F)) {
	var all errgroup.Group
	all.SetLimit(n)

	for name, part := range parts {
		all.Go(func() error {
			t.Run(name, func(t *testing.T) { run(t, part) })
			return nil
		})
	}

	_ = all.Wait()
}
