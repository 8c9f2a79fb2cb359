package tty

import (
	"fmt"
	"math"
	"testing"
)

func TestLayout(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ got, want string }{
		{Truncate("abcdef", 4), "abc…"}, {Truncate("秒杀活动", 5), "秒杀…"}, {Truncate("\x1b[31mabcdef\x1b[0m", 4),
			"\x1b[31mabc…\x1b[0m"}, {Truncate("abc", 3), "abc"},
		{TruncateMiddle("rush.send.p99", 9), "rush….p99"}, {TruncateMiddle("秒杀活动.p99", 9), "秒杀….p99"},
		{TruncateMiddle("abc", 3), "abc"},
		{Pad("a", 3), "a  "}, {Pad("a", -3), "  a"}, {Pad("秒", 4), "秒  "},
		{Sparkline([]float64{0, 1, 4, 8, math.NaN()}), "▁▂▅█ "}, {Sparkline([]float64{0, 0}), "▁▁"},
		{fmt.Sprint(Downsample([]float64{1, 9, 2, math.NaN(), math.NaN(), math.NaN()}, 2)), "[9 NaN]"},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}
