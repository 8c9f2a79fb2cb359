// Package profilestest helps tests that run Apache RocketMQ in Java. Such tests have the
// build tag "java", and `make test-java` runs them.
package profilestest

import (
	"context"
	"testing"
	"time"

	"rmqbench/profiles/javadist"
)

// JavaDistribution returns the default distribution of Apache RocketMQ. It fails the test if this machine cannot run Java.
func JavaDistribution(t testing.TB) *javadist.Distribution {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute) // Maven may have to download the jars
	defer cancel()
	dist, err := javadist.Find(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return dist
}
