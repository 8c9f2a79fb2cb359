package results

import (
	"encoding/json"
	"errors"
	"math"
	"reflect"
	"strings"
	"time"

	"rmqbench/internal/i18n"
)

// Encode returns the text of run.json for run.
func Encode(run *Run) ([]byte, error) {
	body, err := json.MarshalIndent(WithoutSecrets(normalizeRun(*run)), "", "  ")
	if err != nil {
		return nil, i18n.Errorf("encode the run: %w", err)
	}
	return append(body, '\n'), nil
}

// normalizeRun returns run in the form of the schema: storable, with its derived fields, and incomplete until it
// has a verdict.
func normalizeRun(run Run) Run {
	run.Schema = Schema
	if run.Verdict.Status == "" {
		run.Verdict = Verdict{Status: Incomplete}
		run.Verdict.AddReasons(i18n.Coded("run.unfinished", "the run did not finish: rmqbench was killed, or is still running; "+
			"the results up to then are kept; run it again for a complete result"))
	}
	run.Ledger.Partial = run.Ledger.Partial || run.Finished.IsZero()
	run.Verdict.Result = run.Result()
	run.Ledger.NotChecked = run.uncheckedCounts()
	return storableCopy(run)
}

// storableCopy returns a deep copy of v with times in UTC, empty lists and maps instead of null, and -1 for NaN and
// infinities. JSON cannot represent NaN and infinities, and a single such value would prevent saving the run. No
// metric is negative, so -1 stands out. Optional fields that are zero stay zero.
func storableCopy[T any](v T) T { return storableValue(reflect.ValueOf(v)).Interface().(T) }

func storableValue(v reflect.Value) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)

	switch {
	case v.Type() == reflect.TypeFor[time.Time]():
		out.Set(reflect.ValueOf(v.Interface().(time.Time).UTC()))
	case v.CanFloat() && (math.IsNaN(v.Float()) || math.IsInf(v.Float(), 0)):
		out.SetFloat(-1)
	case v.Kind() == reflect.Pointer && !v.IsNil():
		out.Set(storableValue(v.Elem()).Addr())
	case v.Kind() == reflect.Slice:
		out.Set(reflect.MakeSlice(v.Type(), v.Len(), v.Len()))
		for i := range v.Len() {
			out.Index(i).Set(storableValue(v.Index(i)))
		}
	case v.Kind() == reflect.Map:
		out.Set(reflect.MakeMapWithSize(v.Type(), v.Len()))
		for key, value := range v.Seq2() {
			out.SetMapIndex(key, storableValue(value))
		}
	case v.Kind() == reflect.Struct:
		for field, value := range out.Fields() {
			if omitted := value.IsZero() && strings.Contains(string(field.Tag), ",omit"); !omitted && value.CanSet() {
				value.Set(storableValue(value))
			}
		}
	}

	return out
}

func mapSlice[T any](s []T, f func(T) T) []T {
	if s == nil {
		return nil
	}
	out := make([]T, len(s))
	for i, v := range s {
		out[i] = f(v)
	}
	return out
}

func nonNilMap[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

// ErrSchema reports a run.json that this version cannot read.
var ErrSchema = i18n.Errorf("not a run that this rmqbench can read")

// Decode reads the text of a run.json. It ignores unknown fields, and returns ErrSchema for any schema but Schema.
func Decode(body []byte, run *Run) error {
	if schema, ok := readSchema(body); ok && schema != Schema {
		return i18n.Errorf("%w: its schema is %q, wanted %q; read it with the rmqbench that made it, or repeat the run",
			ErrSchema, schema, Schema)
	}

	*run = Run{}
	if err := json.Unmarshal(body, run); err != nil {
		return i18n.Errorf("%w: %w", ErrSchema, describeJSONError(err))
	}

	*run = normalizeRun(*run)
	*run = WithoutSecrets(*run)
	return nil
}

// readSchema returns the field schema of a record. Readers check it first, because the other fields may have other types in
// another version. ok is false if the record is damaged, which decoding it then reports.
func readSchema(body []byte) (schema string, ok bool) {
	var head struct {
		Schema string `json:"schema"`
	}
	err := json.Unmarshal(body, &head)
	return head.Schema, err == nil
}

// describeJSONError rewords a decoding error in terms of the file rather than of Go types.
func describeJSONError(err error) error {
	other, ok := errors.AsType[*json.UnmarshalTypeError](err)
	if !ok {
		return i18n.Errorf("it is damaged or truncated: %w", err)
	}
	return i18n.Errorf("%s must not be a JSON %s", i18n.Or(i18n.Plain(other.Field), i18n.Sprintf("the top level")), other.Value)
}
