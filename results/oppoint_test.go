package results

import (
	"encoding/json"
	"reflect"
	"testing"
)

// TestOpPointKeepsEveryField: OpPoint.MarshalJSON is written by hand, and must not omit a field that is added later.
func TestOpPointKeepsEveryField(t *testing.T) {
	var want, got OpPoint
	fields := reflect.ValueOf(&want).Elem()
	for i := range fields.NumField() {
		fields.Field(i).SetInt(int64(1_000_000 + i)) // enough samples for every percentile
	}

	text, err := json.Marshal(want)
	if err == nil {
		err = json.Unmarshal(text, &got)
	}
	if err != nil || got != want {
		t.Errorf("%s gives %+v, %v; want %+v", text, got, err, want)
	}
}
