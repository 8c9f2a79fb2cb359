package results

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"

	"rmqbench/internal/secret"
)

// small is a disk with room for so many bytes.
type small struct{ room int }

func (s *small) Write(b []byte) (int, error) {
	s.room -= len(b)
	if s.room < 0 {
		return 0, syscall.ENOSPC
	}
	return len(b), nil
}

// TestArchive packs a run, and both we and tar(1) find it again, whole and
// without secrets.
func TestArchive(t *testing.T) {
	t.Parallel()

	dir := filepath.Join(t.TempDir(), "20250102T030405Z-[smoke]-go")
	if err := os.CopyFS(dir, os.DirFS("testdata/smoke")); err != nil {
		t.Fatal(err)
	}

	if err := errors.Join(os.Mkdir(filepath.Join(dir, "nodes"), 0o755), os.WriteFile(filepath.Join(dir, ".lock"), nil, 0o600),
		os.WriteFile(filepath.Join(dir, "nodes", "a.conf"), []byte("secretKey=hush\nlistenPort=1\n"), 0o600),
		os.WriteFile(filepath.Join(dir, "nodes", "proxy.json"),
			[]byte(`{"innerClientAuthenticationCredentials": "{\"secretKey\":\"hush\"}", "proxyMode": "LOCAL"}`), 0o600),
		os.Symlink("/etc/passwd", filepath.Join(dir, "link"))); err != nil {
		t.Fatal(err)
	}

	want, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if len(want.Logs()) == 0 {
		t.Error("no logs: the name of the directory was taken for a pattern")
	}

	full := &small{room: 1000}
	if err := Archive(full, dir); err == nil || strings.Contains(err.Error(), "\n") {
		t.Errorf("a full disk is told as %v", err)
	}

	linked := t.TempDir()
	if err := errors.Join(os.Symlink(filepath.Join(dir, RunFile), filepath.Join(linked, RunFile)),
		Archive(io.Discard, linked)); err == nil || !strings.Contains(err.Error(), "is a symbolic link") {
		t.Errorf("a run whose %s would be left out: %v", RunFile, err)
	}

	var packed bytes.Buffer
	latest := filepath.Join(t.TempDir(), "latest")
	if err := errors.Join(os.Symlink(dir, latest), Archive(&packed, latest)); err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "run"+ArchiveSuffix)
	if err := os.WriteFile(file, packed.Bytes(), 0o600); err != nil {
		t.Fatal(err)
	}

	got, err := OpenArchive(file, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want.Run, got.Run) + cmp.Diff(want.Points, got.Points) + cmp.Diff(want.Logs(), got.Logs()); diff != "" ||
		got.Archive != file {
		t.Errorf("%s: %s", got.Archive, diff)
	}
	if a, b := LatencyOf(want.Histogram(LogSend, nil)), LatencyOf(got.Histogram(LogSend, nil)); !cmp.Equal(a, b) || a.Count == 0 {
		t.Errorf("the log has %+v, had %+v", b, a)
	}
	if conf, err := os.ReadFile(filepath.Join(got.Dir, "nodes", "proxy.json")); bytes.Contains(conf, []byte("hush")) ||
		!bytes.Contains(conf, []byte("LOCAL")) {
		t.Errorf("a proxy's settings in the archive: %q %v", conf, err)
	}
	if _, err := exec.LookPath("zstd"); err != nil {
		t.Skip("tar cannot be asked: there is no zstd here")
	}

	out := t.TempDir()
	if text, err := exec.Command("tar", "--zstd", "-xf", file, "-C", out).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v: %s", err, text)
	}

	conf, err := os.ReadFile(filepath.Join(out, filepath.Base(dir), "nodes", "a.conf"))
	if string(conf) != "secretKey="+secret.Concealed+"\nlistenPort=1\n" {
		t.Errorf("settings in the archive: %q %v", conf, err)
	}

	for _, name := range []string{"link", ".lock"} {
		if _, err := os.Lstat(filepath.Join(out, filepath.Base(dir), name)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was archived: %v", name, err)
		}
	}
}

// archiveOf makes an archive by hand.
func archiveOf(t *testing.T, headers ...*tar.Header) []byte {
	t.Helper()
	return compressed(t, tarOf(t, headers...))
}

func tarOf(t *testing.T, headers ...*tar.Header) []byte {
	t.Helper()

	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, h := range headers {
		h.Mode = 0o644
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(bytes.Repeat([]byte("x"), int(h.Size))); err != nil {
			t.Fatal(err)
		}
	}

	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestBadArchives(t *testing.T) {
	t.Parallel()

	file := func(name string) *tar.Header { return &tar.Header{Typeflag: tar.TypeReg, Name: name, Size: 3} }
	whole := archiveOf(t, file("run/run.json"), file("run/timeline.jsonl"))
	padded := compressed(t, append(tarOf(t, file("run/run.json")), make([]byte, 1<<20)...)) // as tar(1) does, with less
	for name, c := range map[string]struct {
		body []byte
		want string
	}{
		"empty":            {nil, "it holds 0 files run.json"},
		"text":             {[]byte("{\"schema\":1, \"and\": \"more\"}"), "not compressed with Zstandard"},
		"torn":             {whole[:len(whole)-9], "damaged or truncated"},
		"without checksum": {padded[:len(padded)-1], "copy it again"},
		"deep":             {archiveOf(t, file(strings.Repeat("a/", 500)+"run.json")), "levels of directories"},
		"not a tar":        {compressed(t, bytes.Repeat([]byte("no tar "), 500)), "damaged or truncated"},
		"parent":           {archiveOf(t, file("../run.json")), "points outside its directory"},
		"parent, hidden":   {archiveOf(t, file("a/../../run.json")), "points outside its directory"},
		"absolute":         {archiveOf(t, file("/tmp/run.json")), "points outside its directory"},
		"link": {archiveOf(t, &tar.Header{Typeflag: tar.TypeSymlink, Name: "a", Linkname: "/"}, file("a/run.json")),
			"neither a file nor a directory"},
		"hard link": {archiveOf(t, &tar.Header{Typeflag: tar.TypeLink, Name: "a", Linkname: "/etc/passwd"}),
			"neither a file nor a directory"},
		"device":            {archiveOf(t, &tar.Header{Typeflag: tar.TypeChar, Name: "a"}), "neither a file nor a directory"},
		"twice":             {archiveOf(t, file("run.json"), file("run.json")), "twice"},
		"two runs":          {archiveOf(t, file("a/run.json"), file("b/run.json")), "it holds 2 files run.json"},
		"a bomb":            {archiveOf(t, &tar.Header{Typeflag: tar.TypeReg, Name: "a", Size: 80 << 20}), "it would take more"},
		"a run that is not": {whole, "damaged or truncated"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			above := t.TempDir()
			path := filepath.Join(above, "a"+ArchiveSuffix)
			into := filepath.Join(above, "into")
			if err := errors.Join(os.WriteFile(path, c.body, 0o600), os.Mkdir(into, 0o755)); err != nil {
				t.Fatal(err)
			}

			_, err := OpenArchive(path, into)
			if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("got %v", err)
			}
			if entries, _ := os.ReadDir(above); len(entries) != 2 {
				t.Errorf("something was written outside: %v", entries)
			}
		})
	}
}

func compressed(t testing.TB, b []byte) []byte {
	t.Helper()
	z, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	return z.EncodeAll(b, nil)
}

// Opening any archive terminates, and writes nothing outside its directory.
func FuzzOpenArchive(f *testing.F) {
	var whole bytes.Buffer
	w := tar.NewWriter(&whole)
	for _, name := range []string{"run/run.json", "../run.json"} {
		if err := w.WriteHeader(&tar.Header{Typeflag: tar.TypeReg, Name: name, Size: 2, Mode: 0o644}); err != nil {
			f.Fatal(err)
		}
		if _, err := w.Write([]byte("{}")); err != nil {
			f.Fatal(err)
		}
	}

	f.Add(whole.Bytes(), false)
	f.Add([]byte{0x28, 0xb5, 0x2f, 0xfd, 0x04, 0x00}, true)

	f.Fuzz(func(t *testing.T, body []byte, raw bool) {
		if !raw { // the tar file is what is of interest
			body = compressed(t, body)
		}

		above := t.TempDir()
		file := filepath.Join(above, "a")
		into := filepath.Join(above, "into")
		if err := errors.Join(os.WriteFile(file, body, 0o600), os.Mkdir(into, 0o755)); err != nil {
			t.Fatal(err)
		}

		_, _ = OpenArchive(file, into)
		if entries, _ := os.ReadDir(above); len(entries) != 2 {
			t.Errorf("something was written outside: %v", entries)
		}
	})
}
