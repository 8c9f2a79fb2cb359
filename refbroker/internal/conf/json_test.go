package conf

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParseJSON(t *testing.T) {
	t.Parallel()

	p, err := ParseJSON("rmq-proxy.json",
		[]byte(` {"listenPort": 1, "ratio":0.5, "brokerName" : "a\u4e2d", "enabled":true, "path":null, "list":["x"]}`))
	if err != nil {
		t.Fatal(err)
	}

	want := []Entry{
		{Key: "brokerName", Value: "a中"}, {Key: "enabled", Value: "true"}, {Key: "list", Value: `["x"]`}, {Key: "listenPort",
			Value: "1"}, {Key: "ratio", Value: "0.5"},
	}
	if diff := cmp.Diff(want, p.Entries); diff != "" {
		t.Error(diff)
	}

	s := sample{}
	if problems := Apply(p, &s); len(problems) != 1 || s.Name != "a中" || s.Port != 1 || !s.On {
		t.Errorf("%v, %+v", problems, s)
	}

	for _, bad := range []string{"", "[]", `{"a":1`, "a=1"} {
		if _, err := ParseJSON("rmq-proxy.json", []byte(bad)); err == nil || !strings.Contains(err.Error(), "rmq-proxy.json") {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
