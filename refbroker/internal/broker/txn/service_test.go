package txn

import (
	"testing"
	"time"
)

func TestLargestImmunityTime(t *testing.T) {
	if got := immunityTime("9223372036854775807", 6000); got < (365 * 24 * time.Hour).Milliseconds() {
		t.Errorf("the largest immunity time is %d ms", got)
	}
}
