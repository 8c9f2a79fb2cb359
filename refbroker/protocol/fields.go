package protocol

import "strconv"

// FieldReader reads the fields of a command one by one, and remembers the first error:
//
//	r := protocol.FieldReader{Fields: c.Fields}
//	topic, queue := r.String("topic"), r.Int32("queueId")
//	if err := r.Err(); err != nil { … }
//
// A field that is missing or cannot be read is zero. Java logs that and goes on with
// null; to do the same, ignore Err.
type FieldReader struct {
	Fields Fields
	err    error
}

// Err returns the first error, which wraps ErrBadField and names the field.
func (r *FieldReader) Err() error { return r.err }

func (r *FieldReader) required(key string) (string, bool) {
	v, ok := r.Fields.Get(key)
	if !ok && r.err == nil {
		r.err = missingField(key)
	}
	return v, ok
}

func (r *FieldReader) number(key, v string, bits int) int64 {
	n, err := strconv.ParseInt(v, 10, bits)
	if err == nil {
		return n
	}
	if r.err == nil {
		r.err = badNumber(key, v)
	}
	return 0
}

// String returns a required field.
func (r *FieldReader) String(key string) string {
	v, _ := r.required(key)
	return v
}

// StringOr returns a field, or def when it is missing.
func (r *FieldReader) StringOr(key, def string) string {
	if v, ok := r.Fields.Get(key); ok {
		return v
	}
	return def
}

// Int32 returns a required number.
func (r *FieldReader) Int32(key string) int32 {
	if v, ok := r.required(key); ok {
		return int32(r.number(key, v, 32))
	}
	return 0
}

// Int32Or returns a number, or def when it is missing.
func (r *FieldReader) Int32Or(key string, def int32) int32 {
	if v, ok := r.Fields.Get(key); ok {
		return int32(r.number(key, v, 32))
	}
	return def
}

// Int64 returns a required number.
func (r *FieldReader) Int64(key string) int64 {
	if v, ok := r.required(key); ok {
		return r.number(key, v, 64)
	}
	return 0
}

// Int64Or returns a number, or def when it is missing.
func (r *FieldReader) Int64Or(key string, def int64) int64 {
	if v, ok := r.Fields.Get(key); ok {
		return r.number(key, v, 64)
	}
	return def
}

// Bool returns a required truth value.
func (r *FieldReader) Bool(key string) bool {
	v, _ := r.required(key)
	return isTrue(v)
}

// BoolOr returns a truth value, or def when it is missing.
func (r *FieldReader) BoolOr(key string, def bool) bool {
	if v, ok := r.Fields.Get(key); ok {
		return isTrue(v)
	}
	return def
}
