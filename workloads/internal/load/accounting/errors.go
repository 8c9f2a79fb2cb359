package accounting

import (
	"cmp"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/internal/load/recorder"
)

// ClientErrors returns the errors of all clients by request and response code; see recorder.ByRequest.
func ClientErrors(all *recorder.Errors, p driver.Explainer) (kinds []history.ClientError) {
	for _, group := range recorder.GroupErrors(all.Totals(), recorder.ByRequest) {
		kind := history.ClientError{
			Op:     history.Op(group.Op),
			Count:  group.Count,
			Since:  group.Since,
			Last:   group.Last,
			Until:  group.Last.Add(recorder.ErrorGap),
			Reason: DescribeError("", group.Text),
		}
		if group.Code != 0 {
			kind.Reason = DescribeError(recorder.CodeName(p, group.Code), group.Text)
			kind.Permanent = !p.IsTransient(group.Code)
		}
		kinds = append(kinds, kind)
	}

	return kinds
}

// DescribeError joins an outcome or the name of a code, and a remark. Either may be empty. Both are passed as
// i18n terms, so the drivers' own remarks are translated, and the remarks of brokers and libraries stay
// unchanged.
func DescribeError(outcome, remark string) i18n.Message {
	if rest, ok := strings.CutPrefix(remark, driver.Unsent.String()+": "); ok {
		outcome = cmp.Or(outcome, driver.Unsent.String())
		remark = rest
	}
	if outcome == "" || remark == "" {
		return i18n.Term(outcome + remark)
	}
	return i18n.Sprintf("%s: %s", i18n.Term(outcome), i18n.Term(remark))
}
