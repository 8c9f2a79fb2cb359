package javadist

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"

	"rmqbench/internal/i18n"
)

func WriteScript(t *testing.T, path, text string) {
	t.Helper()

	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}

	syscall.ForkLock.RLock() // a process that another test starts now would keep the file open, and nobody could run it
	defer syscall.ForkLock.RUnlock()

	if err := os.WriteFile(path, []byte("#!/bin/sh\n"+text), 0o755); err != nil { //nolint:gosec // a program
		t.Fatal(err)
	}
}

// FakeMachine gives the test its own PATH and cache, with a fake java.
func FakeMachine(t *testing.T) (bin, cache string) {
	t.Helper()

	bin = t.TempDir()
	cache = t.TempDir()
	t.Setenv("PATH", bin+":/usr/bin:/bin")
	t.Setenv("XDG_CACHE_HOME", cache)
	t.Setenv("HOME", cache)
	cache, _ = os.UserCacheDir() // below HOME on macOS
	t.Setenv("ROCKETMQ_HOME", "")
	t.Setenv("JAVA_HOME", "")
	checksums = fstest.MapFS{} // its jars are fakes too
	t.Cleanup(func() { checksums = embeddedChecksums })
	WriteScript(t, filepath.Join(bin, "java"), `echo 'openjdk version "17.0.15" 2025-04-15' >&2`)
	return bin, cache
}

func TestNoMaven(t *testing.T) {
	bin, _ := FakeMachine(t)
	t.Setenv("PATH", bin)
	_, err := Find(t.Context())
	if !errors.Is(err, ErrNoJava) || !strings.Contains(err.Error(), "install Maven, or set ROCKETMQ_HOME") {
		t.Errorf("got %v", err)
	}
}

func TestDistribution(t *testing.T) {
	FakeMachine(t)
	home := t.TempDir()
	t.Setenv("ROCKETMQ_HOME", home)
	if _, err := Find(t.Context()); !errors.Is(err, ErrNoJava) || !strings.Contains(err.Error(), home) {
		t.Errorf("empty directory: %v", err)
	}

	WriteScript(t, filepath.Join(home, "lib", "rocketmq-broker-5.2.0.jar"), "")
	p, err := Find(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if p.Version != "5.2.0" || p.Home != home || p.Major != 17 || p.Classpath != home+"/conf:"+home+"/lib/*" {
		t.Errorf("got %+v", p)
	}

	notices := ""
	if p, err := FindVersion(t.Context(), "5.3.3", func(text i18n.Message) { notices += text.Text }); err != nil ||
		p.Version != "5.2.0" || !strings.Contains(notices, "5.2.0, which is run instead of 5.3.3") {
		t.Errorf("another version than requested: %+v, %v, %q", p, err, notices)
	}

	// Nodes start elsewhere, where a relative path would lead to nothing.
	WriteScript(t, filepath.Join(home, "jdk", "bin", "java"), `echo 'openjdk version "21"' >&2`)
	t.Chdir(home)
	t.Setenv("ROCKETMQ_HOME", ".")
	t.Setenv("JAVA_HOME", "jdk")
	if p, err = Find(t.Context()); err != nil || p.Home != home || p.Java != home+"/jdk/bin/java" {
		t.Errorf("relative: %+v, %v", p, err)
	}
}

// Concurrent callers get the jars from one run of Maven, which removes what a killed run has left.
func TestFetchOnce(t *testing.T) {
	bin, cache := FakeMachine(t)
	runs := filepath.Join(t.TempDir(), "runs")
	WriteScript(t, filepath.Join(bin, "mvn"), `echo run >>`+runs+`
for a in "$@"; do case $a in -DoutputDirectory=*) mkdir -p "${a#*=}" && touch "${a#*=}/rocketmq-broker-5.3.3.jar";; esac; done
grep -q '<artifactId>rocketmq-namesrv</artifactId>' "$4" && grep -q '<version>5.3.3</version>' "$4"`)
	work := filepath.Join(cache, "rmqbench", "rocketmq-5.3.3", "fetch")
	if err := os.MkdirAll(filepath.Join(work, "lib", "half.jar"), 0o755); err != nil {
		t.Fatal(err)
	}

	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			p, err := Find(t.Context())
			if err != nil {
				t.Error(err)
				return
			}
			if jars, _ := filepath.Glob(strings.TrimSuffix(p.Classpath, "*") + "*.jar"); len(jars) != 1 {
				t.Errorf("jars %v", jars)
			}
		})
	}

	all.Wait()
	if text, _ := os.ReadFile(runs); string(text) != "run\n" {
		t.Errorf("Maven ran: %q", text)
	}
	if left, _ := filepath.Glob(work + "*"); len(left) != 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestFetchProduct(t *testing.T) {
	bin, cache := FakeMachine(t)
	p := Product{Name: "Kafka", Version: "4.4.0", MinJava: 21, Artifacts: []string{"g:a:1"}}
	notices := 0
	fetch := func() (*Distribution, error) {
		return p.Fetch(t.Context(), func(m i18n.Message) { notices += strings.Count(m.Text, "fetching") })
	}
	if _, err := fetch(); !errors.Is(err, ErrNoJava) || !strings.Contains(err.Error(), "is Java 17; install a JDK, 21 or newer") {
		t.Errorf("an old Java: %v", err)
	}

	p.MinJava = 17
	WriteScript(t, filepath.Join(bin, "mvn"), `for a in "$@"; do case $a in -DoutputDirectory=*) mkdir "${a#*=}";; esac; done
grep -q '<groupId>g</groupId><artifactId>a</artifactId><version>1<' "$4" || { echo '[ERROR] not served'; exit 1; }`)

	for range 2 {
		if d, err := fetch(); err != nil || !strings.HasPrefix(d.Classpath, cache) || notices != 1 {
			t.Fatalf("%+v, %v, after %d downloads", d, err, notices)
		}
	}

	p.Artifacts = []string{"g:b:1"}
	if _, err := fetch(); err == nil || !strings.HasSuffix(err.Error(), "not served") {
		t.Errorf("other artifacts of the same version: %v", err)
	}
}

// Files that a failed run of Maven leaves are not used as jars.
func TestFetchFails(t *testing.T) {
	bin, _ := FakeMachine(t)
	WriteScript(t, filepath.Join(bin, "mvn"), `for a in "$@"; do case $a in -DoutputDirectory=*) mkdir -p "${a#*=}";; esac; done
echo 'Could not transfer artifact'; exit 1`)

	for range 2 {
		_, err := Find(t.Context())
		if err == nil || !strings.Contains(err.Error(), "Could not transfer artifact") ||
			!strings.Contains(err.Error(), "check the network") {
			t.Fatalf("got %v", err)
		}
	}
}

func TestLockHonorsContext(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "lock")
	lock, err := lockFile(t.Context(), path)
	if err != nil {
		t.Fatal(err)
	}

	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := lockFile(over, path); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}

	_ = lock.Close()
	if lock, err = lockFile(t.Context(), path); err != nil {
		t.Fatal(err)
	}

	_ = lock.Close()
}

func TestJavaMajor(t *testing.T) {
	t.Parallel()

	for out, want := range map[string]int{
		`openjdk version "17.0.15" 2025-04-15`: 17,
		`java version "1.8.0_402"`:             8,
		`openjdk version "21" 2023-09-19`:      21,
		"something else":                       0,
	} {
		if got := javaMajor(out); got != want {
			t.Errorf("%s: %d, want %d", out, got, want)
		}
	}
}

func TestFailedFetchNamesTheCause(t *testing.T) {
	const help = " -> [Help 1]\n[ERROR] \n[ERROR] Re-run Maven using the -X switch to enable full debug logging."
	for _, tt := range []struct{ output, advice, cause string }{
		{"[ERROR] Plugin a could not be resolved: Could not transfer artifact a from/to " +
			"corp (https://me:secret@m.invalid): Unknown host m.invalid" + help,
			"check the network", "Could not transfer artifact a from/to corp (https://m.invalid): Unknown host m.invalid"},
		{"[ERROR] Failed to execute goal: Could not find artifact org.apache.rocketmq:rocketmq-broker:jar:5.9.9 in central" + help,
			"choose another version", "Could not find artifact org.apache.rocketmq:rocketmq-broker:jar:5.9.9 in central"},
		{"[ERROR] Non-parseable settings" + help, "settings.xml", "Non-parseable settings"},
	} {
		bin, _ := FakeMachine(t)
		WriteScript(t, filepath.Join(bin, "mvn"), `echo "`+tt.output+`"; exit 1`)
		_, err := FindVersion(t.Context(), "5.9.9", func(i18n.Message) {})
		if err == nil || !strings.Contains(err.Error(), tt.advice) || !strings.HasSuffix(err.Error(), "\n    "+tt.cause) {
			t.Errorf("got %v, want %s", err, tt.cause)
		}
	}
}
