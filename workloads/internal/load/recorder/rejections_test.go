package recorder

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"rmqbench/results"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// rejections uses an Errors as the engine does for rejected sends.
type rejections struct {
	errors Errors
	cursor ErrorCursor
	rocketmq.Explainer
}

func (r *rejections) Add(at time.Duration, code int32, remark string, n int64) {
	r.errors.Add(ErrorKey{Op: "send", Code: code, Kind: r.RejectionKind(code, remark)}, remark, n, time.Unix(0, int64(at)))
}

func (r *rejections) Take() map[string]int64 { return RejectionsByLabel(r.cursor.Next(&r.errors)) }
func (r *rejections) List() []results.Rejection {
	return ListRejections(r.errors.Totals(), r, time.Unix(0, 0))
}

func TestRejections(t *testing.T) {
	t.Parallel()

	r := new(rejections)
	busy := func(ms int) string {
		return fmt.Sprintf("[TIMEOUT_CLEAN_QUEUE]broker busy, period in queue: %dms", ms)
	}

	r.Add(3*time.Second, 2, busy(201), 1)
	r.Add(2*time.Second, 2, busy(300), 4)
	r.Add(5*time.Second, 17, "topic[a] not exist", 2)
	want := map[string]int64{"2 [TIMEOUT_CLEAN_QUEUE]": 5, "17": 2}
	if diff := cmp.Diff(want, r.Take()); diff != "" {
		t.Error(diff)
	}

	r.Add(9*time.Second, 17, "topic[b] not exist", 1)
	if diff := cmp.Diff(map[string]int64{"17": 1}, r.Take()); diff != "" {
		t.Error(diff)
	}
	if got := r.Take(); got != nil {
		t.Errorf("nothing was rejected: %v", got)
	}

	got := r.List()
	for i := range got {
		if got[i].Meaning == "" || got[i].Setting == "" || got[i].Help == "" || got[i].Explanation == "" {
			t.Errorf("not explained: %+v", got[i])
		}
		got[i].Meaning = ""
		got[i].Setting = ""
		got[i].Help = ""
		got[i].Explanation = ""
	}

	if diff := cmp.Diff([]results.Rejection{
		{Code: 2, Name: "SYSTEM_BUSY", Kind: "[TIMEOUT_CLEAN_QUEUE]", Remark: busy(201), Count: 5, FirstMillis: 2000, LastMillis: 3000},
		{Code: 17, Name: "TOPIC_NOT_EXIST", Remark: "topic[a] not exist", Count: 3, FirstMillis: 5000, LastMillis: 9000},
	}, got); diff != "" {
		t.Error(diff)
	}
}

// A broker that invents codes and words without end does not fill the memory.
func TestRejectionsAreBounded(t *testing.T) {
	t.Parallel()

	r := new(rejections)
	for i := range 1000 {
		r.Add(time.Duration(i), int32(2000+i), fmt.Sprintf("[W%d]x", i), 1)
	}

	if c := r.errors.Add(ErrorKey{Op: "pull", Code: 16}, "", 0, time.Unix(1, 0)); c.Code != 16 {
		t.Errorf("rejected sends have displaced the error of a consumer: %+v", c)
	}

	all := r.List()
	if len(all) != maxRejectionKinds+1 || all[0].Name != otherKind || all[0].Count != 1000-maxRejectionKinds {
		t.Errorf("%d kinds, the first is %+v", len(all), all[0])
	}
	if e := all[1]; e.Meaning == "" || e.Setting != "" || e.Help == "" {
		t.Errorf("an unknown code is explained by %+v", e)
	}

	labels := slices.Sorted(maps.Keys(r.Take()))
	if len(labels) != maxRejectionKinds+1 || !slices.Contains(labels, otherKind) || !slices.Contains(labels, "2000 [W0]") {
		t.Errorf("labels %q", labels)
	}
}

func TestCleanRemark(t *testing.T) {
	t.Parallel()

	for in, want := range map[string]string{
		"  a\tb\r\n\x00c\x1b[31m ":     "a b c [31m",
		"\xff\xfeok":                   "ok",
		"":                             "",
		strings.Repeat("word ", 50):    strings.Repeat("word ", 38) + "word…",
		strings.Repeat("é", 150):       strings.Repeat("é", 98) + "…",
		"x" + strings.Repeat("é", 150): "x" + strings.Repeat("é", 98) + "…",
	} {
		got := cleanRemark(in)
		if got != want || len(got) > maxRemark || !utf8.ValidString(got) {
			t.Errorf("%q: %q, want %q", in, got, want)
		}
	}

	if got := cleanRemark(strings.Repeat("a", 1<<20)); len(got) != maxRemark {
		t.Errorf("%d bytes kept", len(got))
	}
}

// A flood of rejections must not cause garbage in the generator.
func TestRejectionsDoNotAllocate(t *testing.T) {
	r := new(rejections)
	remarks := []string{
		"[REJECTREQUEST]system busy, start flow control for a while", "in-sync replicas not enough", "java.lang.Exception",
	}
	one := func() {
		for code, remark := range remarks {
			r.Add(time.Second, int32(2-min(code, 1)), remark, 1)
		}
	}

	one()
	if n := testing.AllocsPerRun(100, one); n > 0 {
		t.Errorf("%v allocations", n)
	}
}
