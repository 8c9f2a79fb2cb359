//go:build java

package refbroker_test

import "testing"

// These tests expect of Java's broker what their namesakes expect of refbroker.

func TestRejectionsOnJava(t *testing.T) {
	t.Parallel()
	checkRejections(t, true, 15)
}

func TestRepliesOnJava(t *testing.T) {
	t.Parallel()
	checkReplies(newStoreDir(t, nil).start(true))
}
