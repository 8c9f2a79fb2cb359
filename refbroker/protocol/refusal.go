package protocol

import (
	"errors"
	"fmt"
	"slices"
)

// Refusal is an answer with another code than success, as an error.
type Refusal struct {
	Code   ResponseCode
	Remark string
}

func (r *Refusal) Error() string {
	return fmt.Sprintf("%s (%d): %s", r.Code.Name(), r.Code, r.Remark)
}

// Err returns nil for an answer with RespSuccess, and a *Refusal for any other answer.
func (c *Command) Err() error {
	if c.Status == RespSuccess {
		return nil
	}
	return &Refusal{c.Status, c.Remark}
}

// Refused reports whether err is a *Refusal with one of these codes, or with any code if none is given.
func Refused(err error, codes ...ResponseCode) bool {
	var r *Refusal
	return errors.As(err, &r) && (len(codes) == 0 || slices.Contains(codes, r.Code))
}
