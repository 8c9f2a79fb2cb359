package locale

import (
	"errors"
	"io"
	"testing"

	"rmqbench/internal/i18n"
)

func TestSprintf(t *testing.T) {
	t.Parallel()

	for _, c := range []struct{ got, want string }{
		{English.Sprintf("%d of %s failed.", 1, English.Plural(2, "threshold")), "1 of 2 thresholds failed."},
		{Chinese.Sprintf("%d of %s failed.", 1, Chinese.Plural(2, "threshold")), "2 项阈值中有 1 项未达标。"},
		{English.Plural(1200, "run"), "1,200 runs"}, {English.Plural(1, "run"), "1 run"},
		{English.List([]string{"a"}), "a"}, {English.List([]string{"a", "b", "c"}), "a, b and c"},
		{Chinese.List([]string{"a", "b", "c"}), "a、b 和 c"},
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
	for name, want := range map[string]Language{
		"en": English, "zh": Chinese, "zh-CN": Chinese, "zh_CN.UTF-8": Chinese, "EN_gb": English, "fr": "", "": "", "C.UTF-8": "",
	} {
		if got, err := ParseLanguage(name); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", name, got, err)
		}
	}
}

func TestMessage(t *testing.T) {
	t.Parallel()

	back := i18n.Coded("fault.recovered", "%s is back", "broker-a-1")
	for _, c := range []struct {
		m    i18n.Message
		want string
	}{
		{back, "broker-a-1 已恢复"},
		{i18n.Coded("target.startFailed", "reworded: %s", back), "集群不可用：broker-a-1 已恢复"},
		{i18n.Coded("rewind.done", "reset to %s in %d queues", i18n.Coded("rewind.last", "the end"), 8), "8 个队列已重置到末尾"},
		{i18n.Coded("clock.stepped", "stepped by %s", "1s").Advise("advice.dedicated", "x"), "本机时钟跳变，最多 1s。请使用独占 CPU 的机器"},
		{i18n.MessageOf(i18n.CodedErrorf("target.stopFailed", "stopping: %w", errors.New("exit\x1b 1"))), "停止集群时出错：exit? 1"},
		{i18n.MessageOf(i18n.Errorf("%w | %w", i18n.Errorf("topic %s is not used", "a"), io.EOF)), "Topic a 没有被使用 | EOF"},
		{i18n.Sprintf("%d errors in %s; nothing was started.", 2, i18n.Sprintf("the workload")), "场景中有 2 个错误；没有启动任何内容。"},
		{i18n.Message{Code: "%[1]s%[1]s", Args: []i18n.Message{back, back}, Text: "x"}, "x"},
		{i18n.Term("slave of broker-a"), "broker-a 从节点"},
		{i18n.Term("log of controller-1"), "controller-1 日志"},
		{i18n.Message{Text: back.Text}, back.Text},                  // no code
		{i18n.Message{Code: "newer", Text: back.Text}, back.Text},   // a newer run
		{i18n.Message{Code: back.Code, Text: back.Text}, back.Text}, // a damaged run
	} {
		if got := Chinese.Message(c.m); got != c.want {
			t.Errorf("%q: got %q, want %q", c.m, got, c.want)
		}
	}
}
