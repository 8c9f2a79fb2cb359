//go:build (e2e || java || soak) && !race

package e2e

var buildFlags []string

const interruptibleDriver = "client-go"
