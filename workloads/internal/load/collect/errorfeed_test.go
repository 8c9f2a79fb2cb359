package collect

import (
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load/recorder"
)

// plainProtocol explains no response code.
type plainProtocol struct{}

func (plainProtocol) CodeName(int32) string                                 { return "" }
func (plainProtocol) IsTransient(int32) bool                                { return false }
func (plainProtocol) RejectionKind(int32, string) string                    { return "" }
func (plainProtocol) Explain(int32, string) (e driver.Explanation, ok bool) { return e, false }
func (plainProtocol) PopRetryTopics(_, _ string) []string                   { return nil }

func TestErrorFeedIsBounded(t *testing.T) {
	f := new(recorder.Errors)
	for range 11 {
		f.Add(recorder.ErrorKey{Op: driver.OpSend, Outcome: driver.Timeout}, "", 0, time.Unix(1, 0))
	}

	for code := range int32(99) {
		f.Add(recorder.ErrorKey{Op: driver.OpSend, Code: 1 + code}, "", 1, time.Unix(1, 0))
	}

	var lines []string
	showErrors(f.Totals(), plainProtocol{}, func(m i18n.Message) { lines = append(lines, m.Text) })
	if len(lines) != maxFeedKinds+1 || !strings.HasSuffix(lines[0], "(send) ×11: timeout") ||
		!strings.HasSuffix(lines[maxFeedKinds], "×95") {
		t.Errorf("got %q", lines)
	}
}

func TestErrorFeedCanBeTranslated(t *testing.T) {
	for _, remark := range []string{"the producer is closed", "not sent: the producer is closed"} {
		f := new(recorder.Errors)
		f.Add(recorder.ErrorKey{Op: driver.OpSend, Outcome: driver.Unsent}, remark, 0, time.Unix(1, 0))
		var got []i18n.Message
		showErrors(f.Totals(), plainProtocol{}, func(m i18n.Message) { got = m.Args[3].Args })
		if d := cmp.Diff([]i18n.Message{i18n.Term("not sent"), i18n.Term("the producer is closed")}, got); d != "" {
			t.Errorf("%s: %s", remark, d)
		}
	}
}
