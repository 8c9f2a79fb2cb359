package results

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"reflect"
	"testing"

	"rmqbench/internal/i18n"
)

func TestMessageRoundTrip(t *testing.T) {
	t.Parallel()

	var v Verdict
	v.AddReasons(i18n.Coded("late", "1%% is %.1f late: %v", 1.25, i18n.Term("kill")), i18n.Message{}, i18n.Message{Text: "plain"})
	body, err := json.Marshal(v)
	const want = `{"status":"","reasons":[` +
		`{"code":"late","args":["1.2",{"code":"term","text":"kill"}],"text":"1% is 1.2 late: kill"},{"text":"plain"}]}`
	if err != nil || string(body) != want {
		t.Fatalf("got %s, %v", body, err)
	}

	var read Verdict
	if err := json.Unmarshal(body, &read); err != nil || !reflect.DeepEqual(read.Reasons, v.Reasons) {
		t.Errorf("read %+v, %v", read, err)
	}
	if all := read.Reasons; all[0].Code != "late" || all[1].Code != "" {
		t.Errorf("codes of %+v", all)
	}
}

func TestMessageOf(t *testing.T) {
	t.Parallel()
	err := i18n.CodedErrorf("open", "opening %s: %w", "a", fs.ErrNotExist)
	if m := i18n.MessageOf(errors.Join(err)); m.Code != "open" || len(m.Args) != 2 || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %#v", m)
	}
	if m := i18n.MessageOf(fmt.Errorf("more: %w", err)); m.Code == "open" || m.Text != "more: "+err.Error() {
		t.Errorf("a code that covers only part of the text: %#v", m)
	}
}
