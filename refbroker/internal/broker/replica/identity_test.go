package replica

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vfs/vfstest"
)

func TestIdentity(t *testing.T) {
	t.Parallel()

	cfg := brokertest.Config(storetest.TempDir(t))
	i := newIdentity(vfs.OS, &cfg)
	if id, err := i.load(brokertest.Log(t)); id != 0 || err != nil {
		t.Fatalf("of a new directory: %d, %v", id, err)
	}
	if err := i.saveApplication(3, "127.0.0.1:1;17"); err != nil {
		t.Fatal(err)
	}
	if id, code, err := i.pendingApplication(); id != 3 || code != "127.0.0.1:1;17" || err != nil {
		t.Errorf("applied for %d, %q, %v", id, code, err)
	}
	if err := i.saveID(3); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(i.path); string(b) != "DefaultCluster#broker-t#3" {
		t.Errorf("file %q, %v", b, err)
	}
	if id, _, err := i.pendingApplication(); id != 0 || err != nil {
		t.Errorf("the application is still there: %d, %v", id, err)
	}

	for text, want := range map[string]string{
		"DefaultCluster#broker-t#3":      "",
		"DefaultCluster#broker-x#3":      "is of broker broker-x in cluster DefaultCluster",
		"C#broker-t#3":                   "is of broker broker-t in cluster C",
		"DefaultCluster#broker-t":        "want cluster#name#id",
		"DefaultCluster#broker-t#nobody": "want cluster#name#id",
		"\x00\x00":                       "want cluster#name#id",
	} {
		if err := errors.Join(os.WriteFile(i.path, []byte(text), 0o644), os.RemoveAll(i.path+"-copy")); err != nil {
			t.Fatal(err)
		}
		switch _, err := i.load(brokertest.Log(t)); {
		case want == "" && err != nil, want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestIdentityHeals damages either file in every way. The id is loaded, and the file is restored.
func TestIdentityHeals(t *testing.T) {
	t.Parallel()

	disk := vfstest.NewDisk(1, 0)
	log := slog.New(slog.DiscardHandler)
	i := &Identity{fs: disk, path: "/brokerIdentity", cluster: "C", name: "broker-a"}
	if err := i.saveID(12); err != nil {
		t.Fatal(err)
	}

	for _, f := range i.files(12) {
		for _, damaged := range vfstest.Damaged([]byte(f.text)) {
			if err := vfstest.Replace(disk, f.path, damaged); err != nil {
				t.Fatal(err)
			}
			if id, err := i.load(log); id != 12 || err != nil || !bytes.Equal(disk.Files()[f.path], []byte(f.text)) {
				t.Fatalf("%s as %q: %d, %v", f.path, damaged, id, err)
			}
		}
	}

	i.name = "broker-b"
	if _, err := i.load(log); !errors.Is(err, ErrTopology) {
		t.Errorf("with another brokerName: %v", err)
	}
}
