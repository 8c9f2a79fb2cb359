//go:build java

package store

import (
	"encoding/binary"
	"fmt"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// TestJavaOpensOurStore has Java serve what this package wrote, after a clean
// stop and after a kill.
func TestJavaOpensOurStore(t *testing.T) {
	t.Parallel()
	clean := smallConfig(storetest.TempDir(t))
	killed := smallConfig(storetest.TempDir(t))
	want := map[string][]string{}
	var stores []*testStore
	for _, cfg := range []Config{clean, killed} {
		s := open(t, cfg, Options{})
		stores = append(stores, s)
		s.put(oracleMessages(oracleCount)...)
		want[cfg.StorePathRootDir] = s.awaitDispatch().describe()
	}
	if err := stores[0].Close(); err != nil {
		t.Fatal(err)
	}
	image := killImage(t, killed)
	want[image] = want[killed.StorePathRootDir]

	got := java(t, "read="+clean.StorePathRootDir, "read="+image)
	equal(t, got[clean.StorePathRootDir], want[clean.StorePathRootDir])
	equal(t, got[image], want[image])
}

// TestJavaOpensStoreWithSavedTails: a Java broker ignores the directory cut.
func TestJavaOpensStoreWithSavedTails(t *testing.T) {
	t.Parallel()

	cfg := smallConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	s.put(oracleMessages(oracleCount)...)
	s.awaitDispatch()
	d := &tail{t: t, cfg: smallConfig(killImage(t, cfg)), size: cfg.MappedFileSizeCommitLog}
	end := s.Stats().CommitLogMax
	d.log(end, func(b []byte) { binary.BigEndian.PutUint64(b, 1<<60) })
	again := open(t, d.cfg, Options{})
	if len(savedTailsOf(t, d.cfg)) != 2 {
		t.Fatalf("cuts: %v", savedTailsOf(t, d.cfg))
	}

	want := again.describe()
	if err := again.Close(); err != nil {
		t.Fatal(err)
	}

	equal(t, java(t, "read="+d.cfg.StorePathRootDir)[d.cfg.StorePathRootDir], want)
}

// TestJavaAndOurChecksums: each broker recovers the other's crashed store with whole-record checksums.
func TestJavaAndOurChecksums(t *testing.T) {
	t.Parallel()
	cfg := checksumConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	ms := oracleMessages(oracleCount)
	s.put(ms...)
	batch := s.appendBatch([]protocol.Message{*message("T0", 0, "first", protocol.PropTags, "a", protocol.PropKeys, "b1"),
		*message("T0", 0, "second", protocol.PropTags, "b")})
	equal(t, batch.Status, PutOK)
	equal(t, s.checksums(), oracleCount+2)
	want := s.awaitDispatch().describe()
	image := killImage(t, cfg)
	theirs := storetest.TempDir(t)
	got := java(t, "crc=on", "read="+image, fmt.Sprintf("crash=%s,%d", theirs, oracleCount))
	equal(t, got[image], want)

	again := open(t, checksumConfig(theirs), Options{})
	again.isOracle(ms)
	equal(t, again.checksums(), oracleCount)
}
