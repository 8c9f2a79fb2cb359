package store

import (
	"bytes"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

const damageRounds = 25 // of each store

// damageable is a store and what is in it.
type damageable struct {
	name   string
	dir    string
	cfg    func(string) Config
	bodies map[queueKey][]string
	keys   map[[2]string]string // body by topic and unique key

	loose bool // the index is not checked
}

// damageables are stores of Go and of Java, after a stop and after a kill.
func damageables(t *testing.T) []damageable {
	var all []damageable
	for _, abort := range []bool{true, false} {
		d := damageable{
			name: fmt.Sprint("go abort=", abort), dir: damagedStore(t, abort).cfg.StorePathRootDir, cfg: tailConfig, loose: abort,
		}
		for i := range tailMessages {
			d.expect(t, "T", tailMessage(i))
		}
		all = append(all, d)
	}

	for _, how := range []string{"write", "crash"} {
		d := damageable{name: "java " + how, dir: unpack(t, "testdata/java-"+how+".tar.zst"), cfg: smallConfig, loose: true}
		for _, m := range oracleMessages(oracleCount) {
			d.expect(t, m.Topic, m)
		}
		all = append(all, d)
	}

	return all
}

func (d *damageable) expect(t *testing.T, topic string, m *protocol.Message) {
	if d.bodies == nil {
		d.bodies = map[queueKey][]string{}
		d.keys = map[[2]string]string{}
	}

	key := queueKey{topic, m.QueueID}
	d.bodies[key] = append(d.bodies[key], string(m.Body))
	uniq, ok := protocol.Property(m.Properties, protocol.PropUniqKey)
	if !ok {
		t.Fatal("message without a unique key")
	}

	d.keys[[2]string{topic, uniq}] = string(m.Body)
}

// TestMovedMessage: a message whose queue ID is damaged lands in another queue on a rebuild. Its own queue
// reports it as lost and keeps its offsets, and the other logs the mismatch. Only records without a checksum can do this.
func TestMovedMessage(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	d.log(d.ends[20]+protocol.OffQueueID+3, func(b []byte) { b[0] ^= 1 })
	d.remove("consumequeue")
	log, text := logged()
	s := open(t, d.cfg, Options{Log: log})
	equal(t, []int64{s.MaxOffset("T", 0), s.MaxOffset("T", 1)}, []int64{tailMessages / 2, tailMessages/2 + 1})
	equal(t, strings.Count(text.String(), "is not at its record's queue offset"), 1)
	equal(t, strings.Count(text.String(), "topic=T queue=0 firstOffset=10 lastOffset=10"), 1)
}

func (d *damageable) round(t *testing.T, round int, random *rand.Rand) {
	dir := storetest.TempDir(t)
	if err := os.CopyFS(dir, os.DirFS(d.dir)); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)

	what := garble(t, dir, random)
	log, text := logged()
	defer func() {
		if t.Failed() {
			t.Logf("round %d, %s\n%s", round, what, text.String())
			t.FailNow()
		}
	}()

	for range 2 { // the second time checks that the repair lasts
		s, err := tryOpen(t, d.cfg(dir), Options{Log: log})
		if err != nil {
			t.Errorf("does not open: %v", err)
			return
		}

		s.repairAll(replicas(), func() (stalled bool) {
			d.missing(s)
			return len(s.DamageFound()) > 0 && <-s.DamageFound() == struct{}{}
		})

		bodies, keys, moved := d.missing(s)
		if len(moved) > d.unguardedBodies(what) {
			t.Errorf("%v are in another queue", moved)
		}
		if said := strings.Contains(text.String(), "level=ERROR") || strings.Contains(text.String(),
			"truncated an incomplete record"); !said && (len(bodies) > d.unguardedBodies(what) || len(keys) > d.unguarded(what)) {
			t.Errorf("%v and the keys %v are missing, and nobody says so", bodies, keys)
		}
		if err := s.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
}

// unguarded returns how many keys may be lost silently. No checksum covers a record's properties, and only the
// newest index file is checked against its slots, after a clean shutdown.
func (d *damageable) unguarded(what string) int {
	switch {
	case strings.Contains(what, "/commitlog/"):
		return 2
	case strings.Contains(what, "/index/") && d.loose:
		return len(d.keys) // the damage spans many slots, each with a chain of keys
	}
	return 0
}

// unguardedBodies returns how many messages may move to another queue. No checksum covers the topic, queue ID
// and offset from which queues are rebuilt.
func (d *damageable) unguardedBodies(what string) int {
	if strings.Contains(what, "/commitlog/") && d.loose {
		return 1
	}
	return 0
}

// maxGarbled is how many bytes are changed at once.
const maxGarbled = 64

// garble changes a bit, a byte or some bytes of one file.
func garble(t *testing.T, dir string, random *rand.Rand) string {
	var paths []string
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if info, _ := e.Info(); err == nil && !e.IsDir() && info.Size() > 0 {
			paths = append(paths, path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}

	path := paths[random.IntN(len(paths))]
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	at := random.IntN(len(b))
	if random.IntN(2) == 0 { // where something is
		at = random.IntN(max(len(bytes.TrimRight(b, "\x00")), 1))
	}

	old := slices.Clone(b)
	to := min(at+1+random.IntN(maxGarbled), len(b))
	switch how := random.IntN(4); {
	case how == 0 && len(bytes.Trim(b[to:], "\x00")) > 0: // a lost end looks like a shorter file
		clear(b[at:to])
	case how == 1:
		for i := at; i < to; i++ {
			b[i] = byte(random.Uint32())
		}
	default:
		b[at] ^= 1 << random.IntN(8)
	}

	if err := os.WriteFile(path, b, 0o644); err != nil {
		t.Fatal(err)
	}

	from := firstDifference(b, old)
	return fmt.Sprintf("%s byte %d: % x instead of % x", path, from, b[from:min(from+64, len(b))], old[from:min(from+64, len(old))])
}

// missing reads everything and returns what is not there, and what is there in another
// queue of its topic; what is there must be right.
func (d *damageable) missing(s *testStore) (bodies, keys, moved []string) {
	var res GetResult
	defer res.Release()

	for key, want := range d.bodies {
		got := map[string]bool{}
		for at := s.MinOffset(key.topic, key.id); at < s.MaxOffset(key.topic, key.id); at = max(res.Next, at+1) {
			s.Get(GetQuery{Topic: key.topic, Queue: key.id, Offset: at, MaxMessages: 1}, &res)

			for _, segment := range res.Segments {
				var m protocol.Message
				n, err := protocol.DecodeMessage(segment, &m)
				uniq, _ := protocol.Property(m.Properties, protocol.PropUniqKey)
				if elsewhere, ok := d.keys[[2]string{key.topic, uniq}]; ok && elsewhere == string(m.Body) &&
					!slices.Contains(want, elsewhere) {
					moved = append(moved, fmt.Sprint(key, " ", at))
				} else if err != nil || n != len(segment) || !slices.Contains(want, string(m.Body)) || m.Topic != key.topic {
					s.t.Errorf("%v at %d: garbage %q, %v", key, at, segment, err)
				}

				if got[string(m.Body)] {
					s.t.Errorf("%v at %d: %q a second time", key, at, m.Body)
				}

				got[string(m.Body)] = true
			}
		}

		for i, body := range want {
			if !got[body] {
				bodies = append(bodies, fmt.Sprint(key, " ", i))
			}
		}
	}

	for key, body := range d.keys {
		if found := s.byKey(key[0], key[1]); !slices.Contains(found, body) {
			keys = append(keys, fmt.Sprint(key))
		}
	}

	return bodies, keys, moved
}
