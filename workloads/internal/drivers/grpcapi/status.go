package grpcapi

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// Error is a proxy's response with a status other than OK.
type Error struct {
	Code    v2.Code
	Message string
}

func (e *Error) Error() string { return e.Code.String() + ": " + e.Message }

// ErrUnsent is wrapped by the error of a request that certainly did not reach a proxy.
var ErrUnsent = i18n.Errorf("not sent")

// rejections has the gRPC errors with which a proxy rejects a request before it processes it.
var rejections = map[codes.Code]v2.Code{
	codes.InvalidArgument:   v2.Code_BAD_REQUEST,
	codes.Unauthenticated:   v2.Code_UNAUTHORIZED,
	codes.PermissionDenied:  v2.Code_UNAUTHORIZED, // ACL 1.0
	codes.ResourceExhausted: v2.Code_PAYLOAD_TOO_LARGE,
	codes.Unimplemented:     v2.Code_NOT_IMPLEMENTED,
}

// Err returns the error of a call: nil, an *Error if the proxy rejected the request, or else err.
func Err[R interface{ GetStatus() *v2.Status }](response R, err error) error {
	if code, ok := rejections[status.Code(err)]; ok {
		return &Error{code, status.Convert(err).Message()}
	}
	if s := response.GetStatus(); err == nil && s.GetCode() != v2.Code_OK {
		return &Error{cmp.Or(s.GetCode(), v2.Code_INTERNAL_ERROR), s.GetMessage()}
	}
	return err
}

// CodeOf returns the code of an *Error in err, or 0.
func CodeOf(err error) v2.Code {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return 0
}

// clientError describes an error that Err returned.
func clientError(op driver.Op, err error) driver.ClientError {
	if e, ok := errors.AsType[*Error](err); ok {
		return driver.ClientError{Op: op, Code: int32(e.Code), Text: e.Message}
	}
	return driver.ClientError{Op: op, Text: err.Error()}
}

// ResultOf returns the result of a send from the error that Err returned. The proxy chooses the queue and does not
// name it, so a result has no location.
func ResultOf(err error) driver.Result {
	r := driver.Result{Queue: -1, Offset: -1}
	if err == nil {
		return r
	}

	e := clientError("", err)
	r.Outcome = driver.Broken
	r.Code = e.Code
	r.Remark = e.Text

	switch code := v2.Code(e.Code); {
	case errors.Is(err, ErrUnsent):
		r.Outcome = driver.Unsent
	case code == v2.Code_PROXY_TIMEOUT, code == v2.Code_REQUEST_TIMEOUT, status.Code(err) == codes.DeadlineExceeded:
		r.Outcome = driver.Timeout
	case code == v2.Code_INTERNAL_SERVER_ERROR && Explainer{}.RejectionKind(e.Code, e.Text) != "":
		r.Outcome = driver.Rejected
	case code == 0, code == v2.Code_MULTIPLE_RESULTS, code == v2.Code_INTERNAL_ERROR, code == v2.Code_INTERNAL_SERVER_ERROR:
		// The proxy may have lost its connection to a broker that has stored the message.
	case brokerCodes[code] != nil:
		r.Outcome = rocketmq.OutcomeOf(brokerCodes[code][0])
	default:
		r.Outcome = driver.Rejected
	}

	return r
}

// brokerCodes has, for the codes with which a proxy passes on a broker's rejection, the broker's codes.
var brokerCodes = map[v2.Code][]int32{
	v2.Code_TOO_MANY_REQUESTS:          {rocketmq.CodeSystemBusy},
	v2.Code_MASTER_PERSISTENCE_TIMEOUT: {rocketmq.CodeFlushDiskTimeout},
	v2.Code_HA_NOT_AVAILABLE:           {rocketmq.CodeSlaveNotAvailable},
	v2.Code_SLAVE_PERSISTENCE_TIMEOUT:  {rocketmq.CodeFlushSlaveTimeout},
	// SYSTEM_ERROR, MESSAGE_ILLEGAL, SERVICE_NOT_AVAILABLE, NO_PERMISSION and INVALID_PARAMETER
	v2.Code_INTERNAL_SERVER_ERROR: {1, 13, 14, 16, 29},
}

// Explainer implements driver.Explainer and driver.Popper.
type Explainer struct{ remoting rocketmq.Explainer }

// CodeName implements driver.Explainer.
func (Explainer) CodeName(code int32) string { return v2.Code_name[code] }

// IsTransient implements driver.Explainer. A proxy that has restarted does not recognize its clients until they
// send their settings again.
func (Explainer) IsTransient(code int32) bool {
	c := v2.Code(code)
	return c == v2.Code_TOO_MANY_REQUESTS || c == v2.Code_PROXY_TIMEOUT || c == v2.Code_UNRECOGNIZED_CLIENT_TYPE
}

// PopRetryTopics implements driver.Explainer.
func (p Explainer) PopRetryTopics(group, topic string) []string {
	return p.remoting.PopRetryTopics(group, topic)
}

// AlwaysPops implements driver.Popper.
func (Explainer) AlwaysPops() {}

// RejectionKind implements driver.Explainer. Only the rejections of brokers have kinds.
func (p Explainer) RejectionKind(code int32, remark string) string {
	for _, c := range brokerCodes[v2.Code(code)] {
		if kind := p.remoting.RejectionKind(c, remark); kind != "" {
			return kind
		}
	}
	return ""
}

// Explain implements driver.Explainer.
func (p Explainer) Explain(code int32, kind string) (e driver.Explanation, ok bool) {
	for _, c := range brokerCodes[v2.Code(code)] {
		e, ok = p.remoting.Explain(c, kind)
		if kind != "" && strings.HasSuffix(e.ID, kind) {
			return e, true
		}
	}

	if row, own := explanations[v2.Code(code)]; own {
		return driver.Explanation{ID: fmt.Sprint(code), Meaning: row[0], Setting: row[1], Help: row[2]}, true
	}
	return e, ok
}

// explanations has the meaning, the proxy's settings with their defaults in 5.3, and the help for a code.
var explanations = map[v2.Code][3]string{
	v2.Code_ILLEGAL_MESSAGE_GROUP: {"the key of an ordered message is not valid as a message group",
		"maxMessageGroupSize (64)", "use shorter keys"},
	v2.Code_ILLEGAL_MESSAGE_PROPERTY_KEY: {"a property has a name that RocketMQ reserves, or a control character",
		"", "rename the property"},
	v2.Code_ILLEGAL_DELIVERY_TIME: {"the delivery time is further away than the proxy allows",
		"maxDelayTimeMills (86400000)", "deliver sooner, or raise the setting"},
	v2.Code_MESSAGE_PROPERTY_CONFLICT_WITH_TYPE: {"the topic accepts another type of message",
		"enableTopicMessageTypeCheck (true)", "use a topic of the right type: mqadmin updateTopic -a +message.type=TYPE"},
	v2.Code_UNAUTHORIZED: {"access control rejects the user, or the user lacks a permission", "authenticationEnabled (false)",
		"check the access key and the secret key, and that the user has Pub and Sub on the topic and Sub on the group"},
	v2.Code_FORBIDDEN: {"the proxy knows no queue of the topic that may be used: its brokers have no master, or it is " +
		"write protected",
		"topicRouteServiceCacheRefreshSeconds (20)", "check the masters and the permission with mqadmin topicRoute"},
	v2.Code_TOPIC_NOT_FOUND: {"the name servers have no route for the topic: it does not exist, or its brokers are down",
		"", "create the topic with mqadmin updateTopic, or name an existing one in the workload"},
	v2.Code_CONSUMER_GROUP_NOT_FOUND: {"the broker does not have the consumer group, and did not create it",
		"", "create the group with mqadmin updateSubGroup, or name an existing one in the workload"},
	v2.Code_MESSAGE_BODY_TOO_LARGE: {"the body is larger than the proxy allows",
		"maxMessageSize (4194304)", "make messages smaller, or raise the setting in the proxy and the brokers"},
	v2.Code_MESSAGE_PROPERTIES_TOO_LARGE: {"the message has more or larger properties than the proxy allows",
		"maxUserPropertySize (16384), userPropertyMaxNum (128)", "use fewer or smaller properties"},
	v2.Code_TOO_MANY_REQUESTS: {"the proxy or a broker is busy, and rejects requests to protect itself",
		"grpcProducerThreadQueueCapacity (10000)", "lower the rate, or add proxies or brokers"},
	v2.Code_INTERNAL_SERVER_ERROR: {"the proxy could not reach a broker, or the broker failed; the message may have been stored",
		"", "see the logs of the proxy and the broker at that time"},
	v2.Code_PROXY_TIMEOUT: {"a broker did not respond to the proxy in time; the message may have been stored",
		"", "look for a stalled or overloaded broker"},
}
