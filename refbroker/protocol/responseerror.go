package protocol

import (
	"errors"
	"fmt"
	"slices"
)

// ResponseError is an answer with another code than success, as an error.
type ResponseError struct {
	Code   ResponseCode
	Remark string
}

func (r *ResponseError) Error() string {
	return fmt.Sprintf("%s (%d): %s", r.Code.Name(), r.Code, r.Remark)
}

// Err returns nil for an answer with RespSuccess, and a *ResponseError for any other answer.
func (c *Command) Err() error {
	if c.Status == RespSuccess {
		return nil
	}
	return &ResponseError{c.Status, c.Remark}
}

// IsResponseError reports whether err is a *ResponseError with one of these codes, or with any code if none is given.
func IsResponseError(err error, codes ...ResponseCode) bool {
	var r *ResponseError
	return errors.As(err, &r) && (len(codes) == 0 || slices.Contains(codes, r.Code))
}
