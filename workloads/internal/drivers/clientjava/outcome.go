package clientjava

import (
	"strconv"
	"strings"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// outcomeKind is Outcome.Kind of the adapter.
type outcomeKind int32

const (
	outcomeResponse   outcomeKind = iota // with the code of the protocol, or 0 for success
	outcomeGRPCStatus                    // the remark begins with the name of the status code
	outcomeUnsent
	outcomeTimeout
	outcomeBroken
	outcomeNoReply
	outcomeOneWay
)

var outcomesWithoutResponse = [...]driver.Outcome{
	outcomeUnsent:  driver.Unsent,
	outcomeTimeout: driver.Timeout,
	outcomeBroken:  driver.Broken,
	outcomeNoReply: driver.NoReply,
	outcomeOneWay:  driver.OneWay,
}

// decodeOutcome reads what became of a request. The name of the broker and the message ID alias the frame.
func decodeOutcome(frame *decoder, isGRPC bool) driver.Result {
	kind := outcomeKind(frame.getInt())
	code := frame.getInt()
	remark := string(frame.getBytes())

	result := driver.Result{Code: code, Remark: remark}
	switch {
	case kind == outcomeGRPCStatus:
		result = grpcapi.ResultOf(grpcapi.Err((*v2.SendMessageResponse)(nil), parseGRPCStatus(remark)))
	case kind != outcomeResponse:
		result.Outcome = outcomesWithoutResponse[kind]
	case isGRPC && code != 0:
		result = grpcapi.ResultOf(&grpcapi.Error{Code: v2.Code(code), Message: remark})
	default:
		result.Outcome = rocketmq.OutcomeOf(code)
	}

	result.Broker = frame.getString()
	result.Queue = frame.getInt()
	result.Offset = frame.getLong()
	result.MessageID = frame.getString()
	result.IsUniqueKey = result.MessageID != ""
	return result
}

// parseGRPCStatus converts the message of a StatusRuntimeException, such as "DEADLINE_EXCEEDED: deadline exceeded after 3s".
func parseGRPCStatus(message string) error {
	name, description, _ := strings.Cut(message, ": ")

	var code codes.Code
	if err := code.UnmarshalJSON([]byte(strconv.Quote(name))); err != nil || code == codes.OK {
		return status.Error(codes.Unknown, message)
	}
	return status.Error(code, description)
}

// requestOps has the requests whose errors a driver reports. Sends have results instead, and clients look up the routes of
// topics that need not exist.
var requestOps = map[protocol.RequestCode]driver.Op{
	protocol.CodeHeartBeat:                  driver.OpMembership,
	protocol.CodeGetConsumerListByGroup:     driver.OpMembership,
	protocol.CodeQueryAssignment:            driver.OpMembership,
	protocol.CodeCheckClientConfig:          driver.OpSubscribe,
	protocol.CodeLockBatchMQ:                driver.OpLock,
	protocol.CodeQueryConsumerOffset:        driver.OpQueryOffset,
	protocol.CodePullMessage:                driver.OpPull,
	protocol.CodeLitePullMessage:            driver.OpPull,
	protocol.CodePopMessage:                 driver.OpPop,
	protocol.CodeAckMessage:                 driver.OpAck,
	protocol.CodeChangeMessageInvisibleTime: driver.OpAck,
	protocol.CodeUpdateConsumerOffset:       driver.OpCommit,
	protocol.CodeConsumerSendMsgBack:        driver.OpSendBack,
	protocol.CodeSendReplyMessage:           driver.OpReply,
	protocol.CodeEndTransaction:             driver.OpEndTransaction,
}

// decodeRequestError reads the response to a request that a client has made on its own, and reports whether it is an error.
func decodeRequestError(frame *decoder, isGRPC bool) (_ driver.ClientError, isError bool) {
	op, isReported := requestOps[protocol.RequestCode(frame.getInt())]
	result := decodeOutcome(frame, isGRPC)

	switch protocol.ResponseCode(result.Code) {
	case protocol.RespPullRetryImmediately, protocol.RespPullOffsetMoved, protocol.RespQueryNotFound, protocol.RespPollingTimeout:
		return driver.ClientError{}, false // these say only that there is no message or offset yet
	}
	return driver.ClientError{Op: op, Code: result.Code, Text: result.Remark}, isReported
}
