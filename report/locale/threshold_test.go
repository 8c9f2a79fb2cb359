package locale

import (
	"testing"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

func TestFailureIsAPlainSentence(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		expression string
		actual     i18n.Message
		want       string
	}{
		{"outage.consumers.max <= 10s", i18n.Plain("20.6 s"), "Consumers waited 20.6 s for messages. The limit is 10 s."},
		{"lost==0", i18n.Plain("1"), "1 acknowledged message was lost. The limit is 0."},
		{"billing.lost <= 2", i18n.Plain("12"), "Consumer group billing: 12 acknowledged messages were lost. The limit is 2."},
		{"rush.send.rate >= 100/s", i18n.Plain("80/s"), "The send rate in rush was 80/s. The minimum is 100/s."},
		{"retried != 0", i18n.Plain("0"), "The check `retried != 0` failed: 0."},
		{
			"send.p99 <= 50ms per 10s",
			i18n.Coded("actual.window", "%s in the %s until %s", i18n.Plain("80 ms"), 10*time.Second, 30*time.Second),
			"In the worst window, the p99 send latency was 80 ms. The limit is 50 ms in every window of 10 s.",
		},
		{
			"send.p99 <= 50ms",
			i18n.Coded("actual.errors", "n/a: %s of the messages had errors", "30%"),
			"The p99 send latency has no value, because 30% of the sends were not acknowledged. The limit is 50 ms.",
		},
		{
			"outage.unrecovered == 0",
			i18n.Coded("actual.unrecovered", "%s; %s did not serve at the end", i18n.Plain("1"), i18n.Plain("broker-a")),
			"At the end of the run, broker-a did not serve.",
		},
	} {
		if got := DescribeFailure(English, results.Threshold{Expression: c.expression, Actual: c.actual}); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.expression, got, c.want)
		}
	}
}
