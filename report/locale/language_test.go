package locale

import "testing"

func TestSprintf(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ got, want string }{
		{English.Sprintf("%d of %s failed.", 1, English.Plural(2, "threshold")), "1 of 2 thresholds failed."},
		{Chinese.Sprintf("%d of %s failed.", 1, Chinese.Plural(2, "threshold")), "2 项阈值中有 1 项未达标。"},
		{English.Plural(1200, "run"), "1,200 runs"}, {English.Plural(1, "run"), "1 run"},
		{English.List([]string{"a"}), "a"}, {English.List([]string{"a", "b", "c"}), "a, b and c"}, {Chinese.List([]string{"a", "b", "c"}), "a、b 和 c"},
		{English.Paragraph("Done.", "All of it."), "Done. All of it."}, {Chinese.Paragraph("完成。", "共 3 条， 其中"), "完成。共 3 条，其中"},
		{English.Term("lost"), "lost"}, {Chinese.Term("lost"), "丢失"}, {Chinese.Term("%d of %s failed."), "%d of %s failed."},
	} {
		if c.got != c.want {
			t.Errorf("got %q, want %q", c.got, c.want)
		}
	}
}

func TestParseLanguage(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]Language{"en": English, "zh": Chinese, "zh-CN": Chinese, "zh_CN.UTF-8": Chinese, "EN_gb": English, "fr": "", "": "", "C.UTF-8": ""} {
		if got, err := ParseLanguage(name); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", name, got, err)
		}
	}
}
