//go:build (e2e || java || soak) && race

package e2e

// buildFlags make the program under test what the tests are.
var buildFlags = []string{"-race"}

// interruptibleDriver is for runs that end with messages in flight: the official client has data races when it
// is shut down then.
const interruptibleDriver = "wire"
