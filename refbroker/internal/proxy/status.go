package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// refusal is an error with the code for the client.
type refusal struct {
	code    v2.Code
	message string
}

func (r *refusal) Error() string { return r.message }

func refuse(code v2.Code, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

// ok is the status of a success.
func ok() *v2.Status { return status(v2.Code_OK) }

func status(code v2.Code) *v2.Status { return &v2.Status{Code: code, Message: code.String()} }

// statusOf returns the status for an error. nil is a success. A broker's answer goes on to the
// client as the broker has worded it, as from Java's proxy.
func statusOf(err error) *v2.Status {
	if err == nil {
		return ok()
	}
	code := v2.Code_INTERNAL_SERVER_ERROR
	var refused *refusal
	var answer *protocol.ResponseError
	switch {
	case errors.As(err, &refused):
		code = refused.code
	case errors.As(err, &answer):
		return &v2.Status{Code: codeOf(answer.Code), Message: cmp.Or(answer.Remark, err.Error())}
	case errors.Is(err, remoting.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		code = v2.Code_PROXY_TIMEOUT
	}
	return &v2.Status{Code: code, Message: err.Error()}
}

// codeOf translates a broker's code.
func codeOf(code protocol.ResponseCode) v2.Code {
	switch code {
	case protocol.RespSuccess:
		return v2.Code_OK
	case protocol.RespSystemBusy:
		return v2.Code_TOO_MANY_REQUESTS
	case protocol.RespRequestCodeNotSupported:
		return v2.Code_NOT_IMPLEMENTED
	case protocol.RespTopicNotExist:
		return v2.Code_TOPIC_NOT_FOUND
	case protocol.RespSubscriptionGroupNotExist:
		return v2.Code_CONSUMER_GROUP_NOT_FOUND
	}
	return v2.Code_INTERNAL_SERVER_ERROR
}

// together returns the status of a request that has a result for each entry.
func together[E interface{ GetStatus() *v2.Status }](entries []E) *v2.Status {
	if len(entries) == 0 {
		return &v2.Status{Code: v2.Code_INTERNAL_SERVER_ERROR, Message: "the request has no entries"}
	}
	code := entries[0].GetStatus().GetCode()
	for _, e := range entries {
		if e.GetStatus().GetCode() != code {
			return status(v2.Code_MULTIPLE_RESULTS)
		}
	}
	return status(code)
}
