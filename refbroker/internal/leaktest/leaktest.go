// Package leaktest finds goroutines that tests leave behind. goleak alone gives them
// less than half a second to end, which is too short on a busy machine.
package leaktest

import (
	"flag"
	"fmt"
	"os"
	"runtime"
	"strconv"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// Check waits for goroutines to end and says which have not within a minute.
func Check(options ...goleak.Option) error {
	for deadline := time.Now().Add(time.Minute); ; {
		if err := goleak.Find(options...); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// Main runs the tests of a package, and fails if they leave goroutines behind. It does not return.
func Main(m *testing.M, options ...goleak.Option) {
	code := m.Run()
	if code == 0 {
		if err := Check(options...); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

// RaiseParallelism has more tests run at once than there are cores: for packages whose tests wait
// more than they work.
func RaiseParallelism() {
	flag.Parse()
	if n := flag.Lookup("test.parallel"); n.Value.String() == n.DefValue {
		_ = n.Value.Set(strconv.Itoa(4 * runtime.GOMAXPROCS(0)))
	}
}
