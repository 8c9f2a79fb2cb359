package jsonfile

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
)

func TestLoadBytes(t *testing.T) {
	t.Parallel()

	const missing = "\x00"
	for _, row := range []struct {
		name, file, bak, want string
		fails                 bool
	}{
		{"both there", "new", "old", "new", false},
		{"only the file", "new", missing, "new", false},
		{"file missing", missing, "old", "old", false},
		{"file empty", "", "old", "old", false},
		{"file not decodable", "bad", "old", "old", false},
		{"both missing", missing, missing, "", false},
		{"file empty, no bak", "", missing, "", false},
		{"file missing, bak not decodable", missing, "bad", "", true},
		{"both not decodable", "bad", "bad", "", true},
		{"file not decodable, no bak", "bad", missing, "", true},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			path := filepath.Join(t.TempDir(), "topics.json")
			for name, content := range map[string]string{path: row.file, path + ".bak": row.bak} {
				if content != missing {
					os.WriteFile(name, []byte(content), 0o644)
				}
			}

			got := ""
			err := LoadBytes(vfs.OS, slog.Default(), path, func(b []byte) error {
				if string(b) == "bad" {
					return errors.New("not JSON")
				}
				got = string(b)
				return nil
			})
			if got != row.want || (err != nil) != row.fails {
				t.Errorf("loaded %q, %v", got, err)
			}
			if row.fails && (!strings.Contains(err.Error(), "topics.json") || !strings.Contains(err.Error(), "remove") ||
				strings.Contains(err.Error(), "\n")) {
				t.Errorf("not one sentence that says what to do: %v", err)
			}

			aside, _ := os.ReadFile(path + ".broken")
			if kept := string(aside) == "bad"; kept != (row.file == "bad" && !row.fails) {
				t.Errorf("kept aside: %q", aside)
			}
			if bak, err := os.ReadFile(path + ".bak"); err == nil && string(bak) != cmp.Or(row.want, row.bak) {
				t.Errorf("the .bak became %q", bak)
			}
		})
	}
}

func TestSaveBytesKeepsBackup(t *testing.T) {
	t.Parallel()

	path := filepath.Join(t.TempDir(), "topics.json")
	for _, content := range []string{"one", "two", "three"} {
		if err := SaveBytes(vfs.OS, path, []byte(content)); err != nil {
			t.Fatal(err)
		}
	}

	for name, want := range map[string]string{path: "three", path + ".bak": "three"} {
		if b, err := os.ReadFile(name); err != nil || string(b) != want {
			t.Errorf("%s has %q, %v", name, b, err)
		}
	}

	for _, failing := range []vfstest.Op{vfstest.OpCreate, vfstest.OpWrite, vfstest.OpRename} {
		bad := vfstest.Inject(vfs.OS, func(op vfstest.Op, _ string) error {
			if op == failing {
				return errBroken
			}
			return nil
		})
		if err := SaveBytes(bad, path, []byte("four")); !errors.Is(err, errBroken) {
			t.Errorf("%v fails: %v", failing, err)
		}
		if b, _ := os.ReadFile(path); string(b) != "three" {
			t.Errorf("%v fails: file has %q", failing, b)
		}

		os.Remove(path + ".bak.tmp")
	}
}

// TestSaveBytesSurvivesPowerLoss: any sync of the directory makes the new name durable, so the
// content must be durable before the rename.
func TestSaveBytesSurvivesPowerLoss(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	path := "/config/topics.json"
	must(t, vfs.MakeDirs(disk, "/config"))

	for _, content := range []string{"one", "two"} {
		must(t, SaveBytes(disk, path, []byte(content)))
	}

	must(t, disk.SyncDir("/config"))
	disk.CrashHard()
	got := ""
	must(t, LoadBytes(disk, slog.Default(), path, func(b []byte) error {
		got = string(b)
		return nil
	}))

	if got != "two" {
		t.Errorf("loaded %q after the crash", got)
	}
}

var errBroken = errors.New("the disk broke")

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSaveSurvivesPowerLoss(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	if err := SaveBytes(disk, "/topics.json", []byte("[]")); err != nil {
		t.Fatal(err)
	}

	disk.CrashHard()
	if text := disk.Files()["/topics.json"]; string(text) != "[]" {
		t.Errorf("the file has %q", text)
	}
}

// TestAnyDamageHeals flips each bit of either file, truncates it to each length, and deletes it.
func TestAnyDamageHeals(t *testing.T) {
	t.Parallel()

	log := slog.New(slog.DiscardHandler)
	type file struct {
		Offsets map[string]int64 `json:"offsets"`
	}
	const path = "/offsets.json"
	want := file{map[string]int64{"T@G": 1234}}
	disk := vfstest.NewDisk(1, 0)
	must(t, Save(disk, path, &want))

	good := string(disk.Files()[path])
	for _, name := range []string{path, path + ".bak"} {
		for _, damaged := range vfstest.Damaged([]byte(good)) {
			must(t, Save(disk, path, &want))
			must(t, vfstest.Replace(disk, name, damaged))
			var got file
			must(t, Load(disk, log, path, func(f *file) { got = *f }))
			files := disk.Files()
			_, err := Verify(files[path])
			if !maps.Equal(got.Offsets, want.Offsets) || err != nil || !strings.HasPrefix(string(files[path]), checksumPrefix) ||
				string(files[path]) != string(files[path+".bak"]) {
				t.Fatalf("%s as %q: loaded %v, left %q", name, damaged, got, files)
			}
		}
	}
}

// TestFileWithoutChecksumWins: a file that Java or a person wrote replaces the content of the .bak.
func TestFileWithoutChecksumWins(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	must(t, SaveBytes(disk, "/f", []byte(`{"a":1}`)))
	must(t, vfs.WriteFile(disk, "/f", []byte(`{ }`), true))

	for range 2 {
		got := ""
		must(t, LoadBytes(disk, slog.Default(), "/f", func(b []byte) error {
			got = string(b)
			return nil
		}))

		if got != `{ }` {
			t.Errorf("loaded %q", got)
		}

		must(t, disk.Remove("/f"))
	}
}

// TestDamageAfterInterruptedFirstSave cuts the power at each step of the first save, and then damages one of the remaining files.
func TestDamageAfterInterruptedFirstSave(t *testing.T) {
	t.Parallel()

	const path, content = "/topics.json", `{"a":1}`
	for steps, saved := 0, false; !saved; steps++ {
		for seed := range uint64(20) {
			for _, victim := range []string{path, path + ".bak", path + ".tmp"} {
				disk := vfstest.NewDisk(seed, 0)
				left := steps
				saved = SaveBytes(vfstest.Inject(disk, func(vfstest.Op, string) error {
					left--
					if left < 0 {
						return errBroken
					}
					return nil
				}), path, []byte(content)) == nil

				disk.Crash()
				if b := disk.Files()[victim]; len(b) > 0 {
					must(t, vfstest.Replace(disk, victim, b[:len(b)-1]))
				}

				got := ""
				err := LoadBytes(disk, slog.New(slog.DiscardHandler), path, func(b []byte) error {
					got = string(b)
					return nil
				})
				if err != nil || (got != content && (saved || got != "")) {
					t.Fatalf("after %d steps and damage to %s: loaded %q, %v", steps, victim, got, err)
				}
			}
		}
	}
}
