package eventually

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestReturnsSoonAfterTheConditionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		due := time.Now().Add(time.Second)
		True(t, "a second has passed", func() bool { return time.Now().After(due) })

		if late := time.Since(due); late < 0 || late > 50*time.Millisecond {
			t.Errorf("returned %s after the condition began to hold", late)
		}
	})
}

// failingTest passes on the message with which a test would end.
type failingTest struct {
	testing.TB
	message chan string
}

func (f failingTest) Fatalf(format string, args ...any) {
	f.message <- fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestFailsWithWhatWasAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing := failingTest{t, make(chan string)}
		go True(failing, "the broker registers", func() bool { return false })

		if message := <-failing.message; !strings.Contains(message, "the broker registers") {
			t.Errorf("the message is %q", message)
		}
	})
}
