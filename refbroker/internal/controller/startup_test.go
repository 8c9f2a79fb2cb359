package controller

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/remoting"
)

func TestGroupSettings(t *testing.T) {
	t.Parallel()

	dledger := func(peers, self string) func(*Config) {
		return func(c *Config) {
			c.Peers = peers
			c.SelfID = self
		}
	}

	jraft := func(peers, addrs, self string) func(*Config) {
		return func(c *Config) {
			c.Type = typeJRaft
			c.JRaftPeers = peers
			c.JRaftAddrs = addrs
			c.JRaftSelf = self
		}
	}

	for _, tc := range []struct {
		set  func(*Config)
		want string // of the error; empty: none
	}{
		{dledger("n0-127.0.0.1:9878", "n0"), ""},
		{dledger("n0-my-host:9878;n1-[::1]:9868;", "n1"), ""},
		{jraft("a:1,b:1", "a:2,b:2", "b:1"), ""},
		{dledger("", "n0"), "controllerDLegerPeers is \"\""},
		{dledger("n0-127.0.0.1:9878", ""), "controllerDLegerSelfId \"\""},
		{dledger("n0-127.0.0.1:9878", "n1"), `controllerDLegerSelfId is "n1", which controllerDLegerPeers lacks: it has n0`},
		{dledger("127.0.0.1:9878", "n0"), "want id-host:port"},
		{dledger("n0-127.0.0.1", "n0"), "want host:port"},
		{dledger("n0-a:1;n0-b:1", "n0"), "an id and an address of its own"},
		{dledger("n0-a:1;n1-a:1", "n0"), "an id and an address of its own"},
		{jraft("a:1,b:1", "a:2", "a:1"), "jRaftInitConf has 2 addresses and jRaftControllerRPCAddr 1"},
		{jraft("a:1,b:1", "a:2,b:2", "c:1"), `jRaftServerId is "c:1"`},
	} {
		cfg := DefaultConfig()
		tc.set(&cfg)
		_, err := cfg.group()
		if (tc.want == "" && err != nil) || (tc.want != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), tc.want))) {
			t.Errorf("%q %q: %v, want %q", cfg.Peers, cfg.JRaftPeers, err, tc.want)
		}
	}
}

// files returns the names and contents of all files in a directory.
func files(t *testing.T, dir string) map[string]string {
	t.Helper()

	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			all[path] = "directory"
			return err
		}
		text, err := os.ReadFile(path)
		all[path] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	return all
}

// mustNotStart checks that a controller does not start, and changes nothing on disk.
func mustNotStart(t *testing.T, cfg Config, kind error, words ...string) {
	t.Helper()

	before := files(t, cfg.StorePath)
	c := newController(cfg, slog.New(slog.DiscardHandler))
	err := c.Start()
	if closed := c.Close(); closed != nil {
		t.Error(closed)
	}
	if !errors.Is(err, kind) {
		t.Fatalf("%v, want %v", err, kind)
	}

	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q lacks %q", err, w)
		}
	}

	after := files(t, cfg.StorePath)
	for path, text := range before {
		if after[path] != text {
			t.Errorf("%s was changed", path)
		}
	}

	if len(after) != len(before) {
		t.Errorf("%d files and directories, were %d", len(after), len(before))
	}
}

func TestRejectedDirectories(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name   string
		damage func(t *testing.T, dir string, cfg *Config) // dir is the controller's own
		words  []string
	}{
		{"foreign", func(t *testing.T, dir string, _ *Config) { remove(t, dir, ownerFile) },
			[]string{"lacks controller.json", "move it away"}},
		{"owner damaged", func(t *testing.T, dir string, _ *Config) { damage(t, dir, ownerFile, 5) },
			[]string{"damaged", "controller.json", "move it away"}},
		{"log missing", func(t *testing.T, dir string, _ *Config) { remove(t, dir, logFile) },
			[]string{"lacks raft.db", "damaged", "move it away"}},
		{"log overwritten", func(t *testing.T, dir string, _ *Config) { damage(t, dir, logFile, 0) },
			[]string{"damaged", "move it away"}},
		{"log's pages damaged", func(t *testing.T, dir string, _ *Config) { damage(t, dir, logFile, 8192) },
			[]string{"damaged", "move it away"}},
		{"log cut short", func(t *testing.T, dir string, _ *Config) { cut(t, dir, 9000) }, []string{"damaged", "move it away"}},
		{"log empty", func(t *testing.T, dir string, _ *Config) { cut(t, dir, 0) }, []string{"damaged", "move it away"}},
		{"another group", func(_ *testing.T, _ string, c *Config) { c.Group = "other" },
			[]string{`belongs to controller n0 of group "group1"`, "set controllerStorePath"}},
		{"other controllers", func(_ *testing.T, _ string, c *Config) { c.Peers += ";n7-127.0.0.1:1" },
			[]string{"made for the controllers [n0]", "name [n0 n7]", "fix"}},
		{"a later version", func(t *testing.T, dir string, _ *Config) {
			if err := os.WriteFile(filepath.Join(dir, ownerFile), []byte(`{"version":2}`), 0o644); err != nil {
				t.Fatal(err)
			}
		}, []string{"version 2", "use the program that wrote it"}},
		{"Java's", func(t *testing.T, dir string, _ *Config) {
			if err := errors.Join(os.RemoveAll(dir), os.Mkdir(filepath.Join(filepath.Dir(dir), "dledger-n0"), 0o755)); err != nil {
				t.Fatal(err)
			}
		}, []string{"dledger-n0 was written by a controller in Java", "move it away"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			g := newTestGroup(t, 1, nil)
			g.leader()

			for id := range int64(20) {
				if _, err := g.nodes[0].propose(&event{Broker: "b", Apply: &applyIDEvent{"c", id + 1, replica{"a", "b"}}}); err != nil {
					t.Fatal(err)
				}
			}

			g.stop(0)
			cfg := g.cfgs[0]
			tc.damage(t, filepath.Join(cfg.StorePath, "raft-n0"), &cfg)
			mustNotStart(t, cfg, ErrStore, tc.words...)
		})
	}
}

// A directory that could not be completed is not renamed. The next start would find it damaged.
func TestUnfinishedDirectory(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	path := filepath.Join(dir, "raft-n0")
	if err := createStorage(&Config{StorePath: dir}, path, &owner{}); err == nil { // there is no first entry without voters
		t.Error("a directory without an owner was made")
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the unfinished directory: %v", err)
	}
}

func remove(t *testing.T, dir, name string) {
	t.Helper()
	if err := os.Remove(filepath.Join(dir, name)); err != nil {
		t.Fatal(err)
	}
}

// damage overwrites a file with garbage from an offset on.
func damage(t *testing.T, dir, name string, from int) {
	t.Helper()

	path := filepath.Join(dir, name)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	for i := from; i < len(text); i++ {
		text[i] = 0xA5
	}

	if err := os.WriteFile(path, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

func cut(t *testing.T, dir string, size int64) {
	t.Helper()
	if err := os.Truncate(filepath.Join(dir, logFile), size); err != nil {
		t.Fatal(err)
	}
}

// lose deletes entries from the log of a controller that runs alone.
func (g *testGroup) lose(from, to uint64) {
	g.t.Helper()
	g.stop(0)
	logs, err := raftboltdb.NewBoltStore(filepath.Join(g.cfgs[0].StorePath, "raft-n0", logFile))
	if err == nil {
		err = errors.Join(logs.DeleteRange(from, to), logs.Close())
	}
	if err != nil {
		g.t.Fatal(err)
	}
}

// wantStartError checks that the controller does not start again, and says why.
func (g *testGroup) wantStartError(why string) {
	g.t.Helper()
	c := newController(g.cfgs[0], slog.New(slog.DiscardHandler))
	if err := c.Start(); !errors.Is(err, ErrStore) || !strings.Contains(err.Error(), why) {
		g.t.Errorf("started: %v, want %s", err, why)
	}
	if err := c.Close(); err != nil {
		g.t.Error(err)
	}
}

// If a snapshot has replaced the beginning of the log, the log cannot be used without it.
func TestLostSnapshots(t *testing.T) {
	t.Parallel()
	g := newTestGroup(t, 1, nil)
	g.leader()
	g.lose(firstEntry, firstEntry)
	g.wantStartError("begins with entry 2, and no snapshot has the entries before it")
}

// A controller that got a snapshot from another one has the log's first entries, and those
// after the snapshot. It starts, unless an entry is missing that no snapshot has.
func TestLogWithAGap(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, nil)
	g.leader()

	var ends []uint64
	for id := range int64(6) {
		if _, err := g.nodes[0].propose(&event{Broker: "b", Apply: &applyIDEvent{"c", id + 1, replica{"a", "b"}}}); err != nil {
			t.Fatal(err)
		}

		r := g.nodes[0].consensus.Load().raft
		ends = append(ends, r.LastIndex())

		if id == 2 {
			if err := r.Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
	}

	g.lose(firstEntry+1, ends[2])
	g.start(0)
	g.leader()
	if s := g.nodes[0].consensus.Load().fsm.get("b"); s == nil || len(s.Replicas) != 6 {
		t.Errorf("it has %+v", s)
	}

	g.lose(ends[4], ends[4])
	g.wantStartError(fmt.Sprintf("entry %d of the log", ends[4]))
}

// Controllers of different groups notice that at once, and so do two with the same id.
func TestRejectedByPeers(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 2, nil)
	elsewhere := func(change func(*Config)) Config {
		cfg := g.cfgs[0]
		cfg.StorePath = storetest.TempDir(t)
		change(&cfg)
		return cfg
	}

	mustNotStart(t, elsewhere(func(*Config) {}), syscall.EADDRINUSE)
	twin := elsewhere(func(c *Config) { c.BindAddress = "127.0.0.1" })
	mustNotStart(t, twin, ErrConfig, "controller n0 runs already")

	moved := elsewhere(func(c *Config) { // its own address differs from the one in the others' settings
		c.Peers = strings.Replace(c.Peers, "n0-"+c.BindAddress, "n0-127.9.9.8", 1)
		c.BindAddress = "127.9.9.8"
	})

	mustNotStart(t, moved, ErrConfig, "controller n0 runs already, at "+g.addr(0)+" and not at 127.9.9.8:9878", "fix")
	g.stop(0)
	c := newController(moved, slog.New(g.log))
	if err := c.Start(); err != nil {
		t.Errorf("a controller that has moved: %v", err)
	}
	if told := g.log.find("controller settings do not match"); len(told) != 1 ||
		!strings.Contains(told[0]["reason"], "the settings here have it at "+g.addr(0)) {
		t.Errorf("told %v", told)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	g.start(0)
	more := elsewhere(func(c *Config) {
		c.Peers += ";n2-127.9.9.9:9878"
		c.SelfID = "n2"
		c.BindAddress = "127.9.9.9"
	})

	mustNotStart(t, more, ErrConfig, "name the controllers [n0 n1], not [n0 n1 n2]", "fix")
	other := elsewhere(func(c *Config) {
		c.Group = "group2"
		c.SelfID = "n1"
		c.BindAddress = g.cfgs[1].BindAddress
		g.stop(1)
	})

	mustNotStart(t, other, ErrConfig, `its group is "group1", not "group2"`)
}

// Two controllers with the same directory but different ports: the second does not start.
func TestLockedDirectory(t *testing.T) {
	t.Parallel()

	g := newTestGroup(t, 1, nil)
	cfg := g.cfgs[0]
	cfg.Peers = "n0-127.9.9.9:9879"
	cfg.BindAddress = "127.9.9.9"
	c := newController(cfg, slog.New(slog.DiscardHandler))
	err := c.Start()
	if !errors.Is(err, ErrStore) || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("%v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}

	var tls remoting.TLSSettings
	tls.Mode = "enforcing"
	tls.CertPath = "/none"
	cfg.TLSSettings = tls
	c = newController(cfg, nil)
	if err := c.Start(); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("certificate: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
