package proc

import (
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestFailedStartShowsTheException(t *testing.T) {
	t.Parallel()

	frames := strings.Repeat(`\tat org.example.Main.start(Main.java:1)\n`, 20)
	p, err := Start(Config{
		Name: "b", LogFile: filepath.Join(t.TempDir(), "log"), ReadyLine: "ready", OnThread: func(f func()) { f() },
		Argv: []string{
			"/bin/sh", "-c", `printf 'OuterException: a\n` + frames + `Caused by: Inner: b\n` + frames + `\t... 3 more\n'; exit 1`,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err = p.AwaitReady(t.Context(), time.Hour, nil); err == nil ||
		!strings.HasSuffix(err.Error(), "\n    OuterException: a\n    Caused by: Inner: b") {
		t.Errorf("got %v", err)
	}
}

func TestFailedStartShowsLoggedErrors(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	p, err := Start(Config{
		Name: "b", Dir: dir, LogFile: filepath.Join(dir, "out"), OwnLogs: "*.log", ReadyLine: "ready", OnThread: func(f func()) { f() },
		Argv: []string{
			"/bin/sh", "-c",
			`printf '2026-01-02 03:04:05 ERROR load\nIOException: a\n\tat b\n2026-01-02 03:04:06 INFO end\n' > a.log; exit 3`,
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	if _, err = p.AwaitReady(t.Context(), time.Hour, nil); err == nil ||
		!strings.HasSuffix(err.Error(), "ERROR load\n    IOException: a") {
		t.Errorf("got %v", err)
	}
}

func TestExcerptNamesTheCause(t *testing.T) {
	t.Parallel()

	shutdown := strings.Repeat("INFO shutting down\n", 20)
	for _, tt := range []struct{ output, advice, cause string }{
		{"Unrecognized VM option 'Foo'\nError: Could not create the Java Virtual Machine.\n", "java.options",
			"Unrecognized VM option 'Foo'"},
		{"Error occurred during initialization of VM\nToo small maximum heap\n", "java.heap=1g", "Too small maximum heap"},
		{"java.net.BindException: Address already in use\n" + shutdown, "another port",
			"java.net.BindException: Address already in use"},
		{"panic: no\n" + shutdown, "the cause", "panic: no"},
		{"ERROR harmless\nready\n", "its last lines", "ERROR harmless\n    ready"},
	} {
		log, err := openLog(Config{LogFile: filepath.Join(t.TempDir(), "log"), ReadyLine: "ready"})
		if err != nil {
			t.Fatal(err)
		}

		_, _ = log.Write([]byte(tt.output))
		if got := log.Excerpt().Text; !strings.Contains(got, tt.advice) || !strings.HasSuffix(got, "):\n    "+tt.cause) {
			t.Errorf("%q: got %s", tt.output, got)
		}

		_ = log.file.Close()
	}
}
