package language

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

func TestRecords(t *testing.T) {
	t.Parallel()

	for kind, c := range map[string]struct {
		files map[string]string
		want  []workloads.Record
	}{
		"lines": {map[string]string{"in": "\ufeff{\"id\": 1} \r\n\n\xff\x00"},
			[]workloads.Record{{Body: []byte(`{"id": 1} `)}, {Body: []byte("\xff\x00")}}},
		"files": {map[string]string{"in/b": "2\n", "in/a": "1", "in/.hidden": "3", "in/below/c": "4"},
			[]workloads.Record{{Body: []byte("1")}, {Body: []byte("2\n")}}},
		"messages": {
			map[string]string{"in": `{"key": "k", "tag": "已付", "properties": {"b": "2", "a": "1"}, "body": { "n": 1.0 }}
{"body": "a\nb"}
{"bodyBase64": "/wA="}`},
			[]workloads.Record{
				{Body: []byte(`{ "n": 1.0 }`), Key: "k", Tag: "已付",
					Properties: []workloads.RecordProperty{{Name: "a", Value: "1"}, {Name: "b", Value: "2"}}},
				{Body: []byte("a\nb")}, {Body: []byte("\xff\x00")},
			},
		},
	} {
		p, err := parseWithFiles(t, "producers: {p: {content: {kind: "+kind+", path: in}}}\n"+tiny, c.files)
		if err != nil {
			t.Fatal(err)
		}

		size := 0.
		for _, r := range c.want {
			size += float64(len(r.Body)) / float64(len(c.want))
		}

		g := p.Producers[0]
		if diff := cmp.Diff(c.want, g.Content.Records); diff != "" || format.Size(g.Size.Mean()) != format.Size(size) ||
			p.FilesSHA256 == "" {
			t.Errorf("%s: mean size %g, hash %q (-want +got):\n%s", kind, g.Size.Mean(), p.FilesSHA256, diff)
		}
	}
}

func TestVerbatimContentErrors(t *testing.T) {
	t.Parallel()

	const lines, messages = "content: {kind: lines, path: in}", "content: {kind: messages, path: in}"
	for _, c := range []struct{ producer, file, want string }{
		{lines, "\n\n", "it has no message"},
		{lines, "\xff\xfea\x00\n\x00", "it is in UTF-16; save it as UTF-8"},
		{messages, "\xfe\xff\x00{", "it is in UTF-16; save it as UTF-8"},
		{messages, "{\"body\": \"hush \xb6\xa9\xb5\xa5\"}", "line 1: it is not UTF-8"},
		{"content: {kind: template, path: in}", "\xff\xfea\x00", "a text in UTF-8"},
		{lines + ", size: 1KiB", "a", "it decides the size"},
		{"content: {kind: files, path: in}", "a", "it is not a directory"},
		{"content: lines", "", "`lines` needs a `path`"},
		{messages, `{"body": "a"}` + "\n\n" + `{"order": "hush"}`, "line 3: want a JSON object with `body`"},
		{messages, `{"body": "a"} hush`, "line 1: want a JSON object"},
		{messages, `{"body": "a", "bodyBase64": "YQ=="}`, "line 1: want a JSON object"},
		{messages, `{"body": null}`, "line 1: the body is empty"},
		{messages, `{"body": "a", "key": "hush\u0001"}`, "line 1: the key or tag has the byte 1 or 2"},
		{messages, `{"body": "a", "properties": {"DELAY": "3"}}`, "`DELAY` is a system property"},
		{messages + ", tags: a", `{"body": "a", "tag": "b"}`, "have their own `tags`"},
		{messages + ", ordered: true", `{"body": "a", "key": "b"}` + "\n" + `{"body": "a"}`, "message 2 of `in` has none"},
		{"content: template", "", "`template` needs its text"},
		{"content: {kind: template, template: ''}", "", "of 1 B to"},
		{"content: {kind: template, path: in}", "{{uuid 4}}", "no placeholder `{{uuid 4}}`"},
		{"content: {kind: template, path: in}", "{{random 5 1}}", "needs the lowest and the highest number"},
		{"content: {kind: template, path: in}", "{{random 5}}", "needs the lowest and the highest number"},
		{"content: {kind: template, path: in}", "{{choice}}", "needs words or quoted texts"},
		{"content: {kind: template, path: in}", `{"a":"{{uuid}"}`, "begins with `{{uuid` is not closed"},
		{"compressFrom: 1KiB", "", "needs an algorithm"},
	} {
		_, err := parseWithFiles(t, "producers: {p: {"+c.producer+"}}\n"+tiny, map[string]string{"in": c.file})
		if err == nil || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "1 error") ||
			strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: got %v, want only %s", c.producer, err, c.want)
		}
	}
}

func TestTemplateHasNoByteOrderMark(t *testing.T) {
	t.Parallel()

	p, err := parseWithFiles(t, "producers: {p: {content: {kind: template, path: in}}}\n"+tiny, map[string]string{"in": "\ufeff{}"})
	if err != nil {
		t.Fatal(err)
	}
	if got := p.Producers[0].Content.Template; got != "{}" {
		t.Errorf("the template is %q", got)
	}
}

// A link in a directory could send a file about which the user was not told.
func TestDirectoryWithLink(t *testing.T) {
	t.Parallel()

	dir := writeFiles(t, map[string]string{"in/a": "a", "secret": "hush"})
	if err := os.Symlink(filepath.Join(dir, "secret"), filepath.Join(dir, "in", "b")); err != nil {
		t.Fatal(err)
	}

	_, err := Parse(filepath.Join(dir, "x.yaml"), []byte("producers: {p: {content: {kind: files, path: in}}}\n"+tiny), nil)
	if err == nil || !strings.Contains(err.Error(), "`b` cannot be read: it is not a regular file") {
		t.Error(err)
	}
}
