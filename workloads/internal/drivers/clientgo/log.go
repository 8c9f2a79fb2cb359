package clientgo

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/apache/rocketmq-client-go/v2/rlog"

	"rmqbench/workloads/driver"
)

// logger receives the client's global log.
type logger struct {
	to       atomic.Pointer[slog.Logger]
	pullFail atomic.Int64 // when a pull last failed, in Unix nanoseconds
	report   atomic.Pointer[func(driver.ClientError)]
}

// The client logs these messages before it pauses a queue for three seconds; there is no other way to detect that.
const (
	pullFailed    = "pull message from broker error"
	pullerFailed  = "defaultPullConsumer pull message from broker error"
	pullNotLocked = "pull message later because not locked in broker"
)

// failedRequests maps the client's log messages to the requests that failed, which it reports nowhere else.
var failedRequests = map[string]driver.Op{
	pullFailed: driver.OpPull, pullerFailed: driver.OpPull,

	"send heart beat to broker error":              driver.OpMembership,
	"send heart beat to broker failed":             driver.OpMembership,
	"get consumer list of group from broker error": driver.OpMembership,
	lockFailed:                                 driver.OpLock,
	"fetch offset of mq from broker error":     driver.OpQueryOffset,
	"query max offset error":                   driver.OpQueryOffset,
	"update offset to broker error":            driver.OpCommit,
	"sendMessageBackAsNormal failed to invoke": driver.OpSendBack,
	"sendMessageBackAsNormal failed to send":   driver.OpSendBack,
	"send ReqENDTransaction to broker error":   driver.OpEndTransaction,
}

// responsePattern extracts the response code and remark from the client's errors.
var responsePattern = regexp.MustCompile(`(?is)code: (\d{1,9}),? +(?:remarks?|desc): ?(.*)`)

// ReportErrors implements driver.ErrorReporter. The client has one log for the whole process,
// so report also gets the errors of other drivers, until one of them calls ReportErrors.
func (*Driver) ReportErrors(report func(driver.ClientError)) { log.report.Store(&report) }

// reportFailure reports a failed request, given by the text of the client's error.
func (l *logger) reportFailure(op driver.Op, text string) {
	failure := driver.ClientError{Op: op, Text: text}
	if m := responsePattern.FindStringSubmatch(text); m != nil {
		code, _ := strconv.ParseInt(m[1], 10, 32) // cannot fail: at most nine digits
		failure.Code = int32(code)
		failure.Text = m[2]
	}

	if report := l.report.Load(); report != nil {
		(*report)(failure)
	}
}

var (
	log     logger
	install sync.Once
)

// setLog makes the client log to l instead of the terminal.
func setLog(l *slog.Logger) {
	log.to.Store(l)
	install.Do(func() { rlog.SetLogger(&log) })
}

// write reports a failed request or a behavior, and logs every message at level debug, with the client's own level as an
// attribute.
func (l *logger) write(level, msg string, fields map[string]any) {
	observeLine(msg, fields)

	if op, ok := failedRequests[msg]; ok {
		if err, ok := fields[rlog.LogKeyUnderlayError]; ok {
			l.reportFailure(op, fmt.Sprint(err))
		} else {
			l.reportFailure(op, fmt.Sprintf("code: %v, remark: %v", fields["responseCode"], fields["remark"]))
		}
	}

	to := l.to.Load()
	if !to.Enabled(context.Background(), slog.LevelDebug) {
		return
	}

	args := make([]any, 0, 2*len(fields)+2)
	args = append(args, "clientLevel", level)
	for k, v := range fields {
		args = append(args, k, v)
	}

	to.Debug("client-go: "+msg, args...)
}

// trackAndWrite calls write, and records when a pull has failed.
func (l *logger) trackAndWrite(level, msg string, fields map[string]any) {
	switch msg {
	case pullFailed, pullerFailed, pullNotLocked:
		l.pullFail.Store(time.Now().UnixNano())
	}
	l.write(level, msg, fields)
}

func (l *logger) Debug(msg string, fields map[string]any)   { observeLine(msg, fields) } // too many lines to log
func (l *logger) Info(msg string, fields map[string]any)    { l.trackAndWrite("info", msg, fields) }
func (l *logger) Warning(msg string, fields map[string]any) { l.trackAndWrite("warning", msg, fields) }
func (l *logger) Error(msg string, fields map[string]any)   { l.write("error", msg, fields) }
func (l *logger) Fatal(msg string, fields map[string]any)   { l.write("fatal", msg, fields) }
func (l *logger) Level(string)                              {}
func (l *logger) OutputPath(string) error                   { return nil }
