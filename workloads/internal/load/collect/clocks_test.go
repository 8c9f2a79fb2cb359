package collect

import (
	"testing"
	"time"
)

func TestOffsetWithinUncertaintyIsNotCorrected(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	if near, far := (clockOffset{-ms, 2 * ms}), (clockOffset{-3 * ms, 2 * ms}); near.correction() != 0 || far.correction() != -3*ms {
		t.Errorf("corrected by %s and %s", near.correction(), far.correction())
	}
}
