//go:build java && !race

package test

import "testing"

// TestClientGoDriverOnJava tests each feature of the driver on Java's broker.
func TestClientGoDriverOnJava(t *testing.T) {
	t.Parallel()
	c := javaCluster(t, secured(cgoSettings))
	cgoAll(t, newCgo(t, c.NameServers()[0], broker(t, c), true))
}
