package conf

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestParse(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name, in string
		want     []Entry
	}{
		{"plain", "a=1\nb=2\n", []Entry{{Key: "a", Value: "1", Line: 1}, {Key: "b", Value: "2", Line: 2}}},
		{"separators", "a = 1\nb:2\nc 3\nd\t: 4\ne", []Entry{
			{Key: "a", Value: "1", Line: 1}, {Key: "b", Value: "2", Line: 2}, {Key: "c", Value: "3", Line: 3}, {Key: "d",
				Value: "4", Line: 4}, {Key: "e", Value: "", Line: 5},
		}},
		{"only one separator is eaten", "a == 1\nb=:2\nc : = 3",
			[]Entry{{Key: "a", Value: "= 1", Line: 1}, {Key: "b", Value: ":2", Line: 2}, {Key: "c", Value: "= 3", Line: 3}}},
		{"comments", "# x=1\n  ! y=2\n\n\t\na=1#2\n", []Entry{{Key: "a", Value: "1#2", Line: 5}}},
		{"blanks after a value stay", "a = 1 \t", []Entry{{Key: "a", Value: "1 \t", Line: 1}}},
		{"continued", "a=1,\\\n   2,\\\n\t3\nb=4", []Entry{{Key: "a", Value: "1,2,3", Line: 1}, {Key: "b", Value: "4", Line: 4}}},
		{"continued by what looks like a comment", "a=1\\\n#2", []Entry{{Key: "a", Value: "1#2", Line: 1}}},
		{"a comment is not continued", "# a\\\nb=1", []Entry{{Key: "b", Value: "1", Line: 2}}},
		{"two backslashes do not continue", `a=1\\` + "\nb=2",
			[]Entry{{Key: "a", Value: `1\`, Line: 1}, {Key: "b", Value: "2", Line: 2}}},
		{"continued by the end", `a=1\`, []Entry{{Key: "a", Value: "1", Line: 1}}},
		{"escapes", `a\ b\=c\:d = \ x\ty\n\\z\q`, []Entry{{Key: "a b=c:d", Value: " x\ty\n\\zq", Line: 1}}},
		{"unicode", `a=\u4e2d\u6587 \ud83d\ude00`, []Entry{{Key: "a", Value: "中文 😀", Line: 1}}},
		{"utf-8", "a=中文", []Entry{{Key: "a", Value: "中文", Line: 1}}},
		{"latin-1", "a=caf\xe9", []Entry{{Key: "a", Value: "café", Line: 1}}},
		{"carriage returns", "a=1\r\nb=2\rc=3",
			[]Entry{{Key: "a", Value: "1", Line: 1}, {Key: "b", Value: "2", Line: 2}, {Key: "c", Value: "3", Line: 3}}},
		{"empty", "", nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			p, err := Parse("f", []byte(tc.in))
			if err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(tc.want, p.Entries); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestParseRejectsBadUnicode(t *testing.T) {
	t.Parallel()
	for _, in := range []string{`a=\u12`, `a=\u12g4`, `\u=1`} {
		if _, err := Parse("broker.conf", []byte("x=1\n"+in)); err == nil || !strings.Contains(err.Error(), "broker.conf:2") {
			t.Errorf("%s: %v", in, err)
		}
	}
}

type sample struct {
	Name   string  `conf:"brokerName"`
	Role   string  `conf:"brokerRole" oneof:"ASYNC_MASTER|SLAVE"`
	Port   int     `conf:"listenPort"`
	Size   int64   `conf:"fileSize"`
	On     bool    `conf:"enabled"`
	Ratio  float64 `conf:"ratio"`
	Inner  inner
	Hidden int
}

type inner struct {
	Path string `conf:"path"`
	Port int    `conf:"listenPort"` // one key, two objects, as with Java's netty and broker configuration
}

func TestApply(t *testing.T) {
	t.Parallel()

	p, err := Parse("b.conf", []byte(`
brokerName = a \

brokerRole=MASTER
listenPort=10911
fileSize=99999999999
enabled=TRUE
ratio=0.25
path=/x
hidden=3
unknown=1
`))
	if err != nil {
		t.Fatal(err)
	}

	s := sample{Role: "ASYNC_MASTER"}
	problems := Apply(p, &s)
	want := sample{Name: "a", Role: "ASYNC_MASTER", Port: 10911, Size: 99999999999, On: true, Ratio: 0.25, Inner: inner{"/x", 10911}}
	if diff := cmp.Diff(want, s, cmp.AllowUnexported(sample{}, inner{})); diff != "" {
		t.Error(diff)
	}

	var got []string
	for _, pr := range problems {
		got = append(got, pr.Error())
	}

	wantProblems := []string{
		`b.conf:4: brokerRole: "MASTER" is none of ASYNC_MASTER, SLAVE`,
		"b.conf:10: hidden: not a setting of this version",
		"b.conf:11: unknown: not a setting of this version",
	}
	if diff := cmp.Diff(wantProblems, got); diff != "" {
		t.Error(diff)
	}
}

// TestWarn: all settings without effect are in one line, and wrong values have a line each.
func TestWarn(t *testing.T) {
	t.Parallel()

	var out strings.Builder
	p, _ := Parse("b.conf", []byte("warmMapedFileEnable=true\nlistenPort=none\ntransferMsgByHeap=false"))
	Warn(slog.New(slog.NewTextHandler(&out, nil)), Apply(p, &sample{}))
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "key=listenPort") ||
		!strings.Contains(lines[1], `keys="warmMapedFileEnable transferMsgByHeap"`) {
		t.Errorf("%s", out.String())
	}
}

func TestApplyKeepsWhatCannotBeParsed(t *testing.T) {
	t.Parallel()

	for _, in := range []string{
		"listenPort=1 ", "listenPort=0x10", "listenPort=99999999999", "listenPort=", "fileSize=1.5", "ratio=much",
	} {
		s := sample{Port: 7, Size: 8, Ratio: 9, Inner: inner{Port: 6}}
		want := s
		p, _ := Parse("f", []byte(in))
		if problems := Apply(p, &s); len(problems) != 1 || s != want {
			t.Errorf("%q: %v, %+v", in, problems, s)
		}
	}

	s := sample{On: true}
	p, _ := Parse("f", []byte("enabled=yes\nbrokerRole=slave"))
	if problems := Apply(p, &s); len(problems) != 1 || s.On || s.Role != "SLAVE" {
		t.Errorf("enabled=yes: %v, %+v; Java takes it for false", problems, s)
	}
}

func TestFormat(t *testing.T) {
	t.Parallel()

	s := sample{Name: "a", Port: 1, Size: 2, On: true, Ratio: 3}
	want := "brokerName=a\nbrokerRole=\nenabled=true\nfileSize=2\nlistenPort=1\npath=\nratio=3.0\nzz=top\n"
	if got := Format(map[string]string{"zz": "top"}, &s); got != want {
		t.Errorf("got %s", got)
	}
	if got := FormatOnly([]string{"brokerName", "elsewhere"}, &s); got != "brokerName=a\n" {
		t.Errorf("only: %s", got)
	}
}

func TestLive(t *testing.T) {
	t.Parallel()

	file, _ := Parse("f", []byte("listenPort=1\nstrange=x"))
	s := sample{}
	Apply(file, &s)
	l := NewLive(&s, file)
	before := l.Get()
	l.Dynamic = []string{"brokerName"}

	for update, want := range map[string]string{
		"other=z": "other: not a setting", "strange=y": "strange: not a setting",
		"listenPort=2": "listenPort does not change at run time",
	} {
		p, _ := Parse("request", []byte("brokerName=n\n"+update))
		if err := l.Update(p); err == nil || !strings.HasPrefix(err.Error(), want) || l.Get() != before {
			t.Errorf("%s: %v, now %+v", update, err, l.Get())
		}
	}

	p, _ := Parse("request", []byte("brokerName=n\nstrange=x\nlistenPort=1")) // tools may send back what they have read
	if err := l.Update(p, "configBlackList"); err != nil {
		t.Fatal(err)
	}
	if before.Name != "" || l.Get().Name != "n" || l.Get().Port != 1 {
		t.Errorf("snapshot %+v, now %+v", before, l.Get())
	}
	if !strings.Contains(l.Lines(), "strange=x\n") || strings.Contains(l.Lines(), "other") {
		t.Errorf("lines %s", l.Lines())
	}
	if _, kept := l.explicit["other"]; kept {
		t.Error("unknown keys of requests fill the memory")
	}
	if err := l.Update(p, BlackList("a;brokerName")...); !errors.Is(err, ErrBlacklisted) {
		t.Errorf("blacklisted: %v", err)
	}

	before = l.Get()
	p, _ = Parse("request", []byte("brokerName=m\nlistenPort=no"))
	if err := l.Update(p); err == nil || err.Error() != `listenPort: "no" is not a whole number of 32 bits` || l.Get() != before {
		t.Errorf("a value that cannot be read: %v, now %+v", err, l.Get())
	}

	l.Check = func(s *sample) error { return errors.New(s.Name + " is rejected") }
	p, _ = Parse("request", []byte("brokerName=m"))
	if err := l.Update(p); err == nil || err.Error() != "m is rejected" || l.Get() != before ||
		!strings.Contains(l.Lines(), "strange=x\n") {
		t.Errorf("checked: %v, %s", err, l.Lines())
	}
}

// TestLines: settings that nobody has set are not in the lines.
func TestLines(t *testing.T) {
	t.Parallel()

	type shared struct {
		Own  sample
		Mode string `conf:"tls.server.mode" oneof:"permissive|enforcing"`
		Cert string `conf:"tls.server.certPath"`
	}

	s := shared{Mode: "permissive", Cert: "x"}
	file, _ := Parse("f",
		[]byte("path=\ntls.server.certPath=x\ntls.server.keyPassword=x\ninitAuthenticationUser=x\nmetricsGrpcExporterHeader=x"))
	l := NewLive(&s, file)
	l.Dynamic = Keys(&s)
	const rest = "enabled=false\nfileSize=0\nlistenPort=0\npath=\nratio=0.0\ntls.server.certPath=x\n"
	if got := l.Lines(); got != rest {
		t.Errorf("of a file:\n%s", got)
	}
	if text := formatEscaped(l.values()); !strings.Contains(text, "tls.server.keyPassword=x\n") {
		t.Errorf("saved without the password:\n%s", text)
	}

	for _, update := range []string{"brokerName=", "tls.server.mode=enforced", "tls.server.mode=enforcing"} {
		p, _ := Parse("request", []byte(update))
		err := l.Update(p)
		if got, want := strings.Contains(l.Lines(), update+"\n"), update != "tls.server.mode=enforced"; got != want ||
			(err == nil) != want {
			t.Errorf("after %s:\n%s", update, l.Lines())
		}
	}
}

// TestSave: links and modes of the file stay, even if it cannot be replaced by another file.
func TestSave(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	own := filepath.Join(dir, "own")
	link := filepath.Join(dir, "link")
	next := filepath.Join(dir, "own.tmp")
	l := NewLive(&sample{Name: "n"}, nil)

	check := func(what, want string) {
		t.Helper()
		to, _ := os.Readlink(link)
		info, err := os.Stat(own)
		if got, _ := os.ReadFile(own); err != nil || string(got) != want || to != own || info.Mode() != 0o600 {
			t.Errorf("%s: %v, link to %q, %v, %s", what, err, to, info.Mode(), got)
		}
	}

	if err := errors.Join(os.WriteFile(own, nil, 0o600), os.Symlink(own, link), l.Save(link)); err != nil {
		t.Fatal(err)
	}

	check("replaced", l.Lines())
	if err := errors.Join(os.WriteFile(own, []byte("old"), 0o600), os.MkdirAll(filepath.Join(next, "full"), 0o755),
		l.Save(link)); err != nil {
		t.Fatal(err)
	}

	check("written into", l.Lines())
	if err := errors.Join(os.WriteFile(own, []byte("old"), 0o600), os.RemoveAll(next), os.Symlink("/dev/full", next)); err != nil {
		t.Fatal(err)
	}
	if err := l.Save(link); err == nil {
		t.Error("saved on a full disk")
	}

	check("full disk", "old")
	if path := filepath.Join(dir, "deep", "f.properties"); l.Save(path) != nil {
		t.Error("no file in a new directory")
	}
}

// TestSavedIsLoaded: saved settings are read with the same values, and no value can add
// another setting.
func TestSavedIsLoaded(t *testing.T) {
	t.Parallel()

	want := Properties{Name: filepath.Join(t.TempDir(), "f")}
	for i, value := range []string{
		`{"password":"a\"b\\c"}`, "x\nenabled=true", `ends in \`, "  blanks  ", "\t\r\f\x00", "=:#!", "#", "中文 é 😀", `\u0041`, "",
	} {
		want.Entries = append(want.Entries, Entry{Key: fmt.Sprint(i), Value: value, Line: i + 1})
	}

	want.Entries = append(want.Entries, Entry{Key: "a key: #=\n!中", Value: "1", Line: len(want.Entries) + 1})
	l := NewLive(&struct{}{}, &want)
	if err := l.Save(want.Name); err != nil {
		t.Fatal(err)
	}

	got, err := Load(want.Name)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(&want, got); diff != "" {
		t.Error(diff)
	}
	if text, err := os.ReadFile(want.Name); err != nil || strings.ContainsFunc(string(text), func(r rune) bool { return r > '~' }) {
		t.Errorf("Java reads something else: %v\n%s", err, text)
	}
}

func TestHome(t *testing.T) {
	t.Setenv("HOME", "/of/mine")
	if got := Home(); got != "/of/mine" {
		t.Errorf("home %q, want $HOME", got)
	}

	t.Setenv("HOME", "")
	want := ""
	if u, err := user.LookupId(strconv.Itoa(os.Getuid())); err == nil {
		want = u.HomeDir
	}
	if got := Home(); got != want {
		t.Errorf("home %q without $HOME, want %q", got, want)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("a=1\\\n b\\u0041 : c\n#x"))
	f.Fuzz(func(t *testing.T, in []byte) {
		p, err := Parse("f", in)
		if err != nil {
			return
		}

		for _, e := range p.Entries {
			if e.Line < 1 {
				t.Errorf("line %d", e.Line)
			}
		}
	})
}

func TestCutComments(t *testing.T) {
	t.Parallel()

	p, err := Parse("f", []byte("a=0 # master\nb=1s 5s\t#levels # more\nc=x#y\ntls.server.keyPassword=x #y\n"))
	if err != nil {
		t.Fatal(err)
	}

	want := []Entry{
		{Key: "a", Value: "0", Line: 1}, {Key: "b", Value: "1s 5s", Line: 2}, {Key: "c", Value: "x#y", Line: 3},
		{Key: "tls.server.keyPassword", Value: "x #y", Line: 4},
	}
	if cut := p.CutComments(); !slices.Equal(cut, want[:2]) || !slices.Equal(p.Entries, want) {
		t.Errorf("cut %v, leaving %v", cut, p.Entries)
	}
}
