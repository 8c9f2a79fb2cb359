package store

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

func checksumConfig(dir string) Config {
	cfg := smallConfig(dir)
	cfg.EnabledAppendPropCRC = true
	cfg.ForceVerifyPropCRC = true
	return cfg
}

// checksums counts the records of the log, each of which has to end with its
// checksum, and only one.
func (s *testStore) checksums() (n int) {
	s.t.Helper()

	for at := int64(0); at < s.Stats().CommitLogMax; n++ {
		err := s.Lookup(at, func(record []byte) error {
			if protocol.VerifyMessageCRC(record) != protocol.CRCValid {
				return fmt.Errorf("the checksum is in state %d", protocol.VerifyMessageCRC(record))
			}

			var m protocol.Message
			size, err := protocol.DecodeMessage(record, &m)
			at += int64(size)
			if c := strings.Count(m.Properties, protocol.PropCRC32); err == nil && c != 1 {
				err = fmt.Errorf("%d checksums", c)
			}

			return err
		})
		if errors.Is(err, ErrNotFound) { // the end of a file
			at = (at/s.cfg.MappedFileSizeCommitLog + 1) * s.cfg.MappedFileSizeCommitLog
			n--
		} else if err != nil {
			s.t.Fatalf("record %d: %v", n, err)
		}
	}

	return n
}

// TestPropertyChecksum: every record ends with a checksum of the whole, and a
// bit that flips in properties is found, which the checksum of the body does not.
func TestPropertyChecksum(t *testing.T) {
	t.Parallel()

	cfg := checksumConfig(storetest.TempDir(t))
	cfg.MappedFileSizeCommitLog = 256 << 10
	s := open(t, cfg, Options{})
	bare := message("T", 0, "no separator at the end")
	bare.Properties = "k\x01v"
	s.put(message("T", 0, "no properties"), bare,
		message("T", 0, "from another store", protocol.PropCRC32, "1234567890", protocol.PropTags, "b"),
		message("T", 0, strings.Repeat("large", 20_000)))
	res := s.appendBatch([]protocol.Message{*message("T", 0, "first"), *message("T", 0, "second", "k", "v")})
	s.put(message("T", 0, "after it"))
	equal(t, s.checksums(), 7)
	equal(t, len(s.awaitDispatch().bodies("T", 0, 0)), 7)
	s.kill()
	d := &tail{t: t, cfg: cfg, size: cfg.MappedFileSizeCommitLog}
	d.log(res.End-23, func(b []byte) { // the value of k, before the checksum
		equal(t, b[0], 'v')
		b[0] = 'w'
	})

	cfg.ForceVerifyPropCRC = false // that setting concerns only records from Java
	s = open(t, cfg, Options{})
	got := s.bodies("T", 0, 0)
	equal(t, len(got), 5)
	equal(t, got[4], "first")
	s.repairAll(replicas(), func() bool { return false })
	equal(t, s.bodies("T", 0, 6), []string{"after it"})
	equal(t, s.Stats().LostMessages, 1)
}

// TestChecksumsAreTurnedOn: earlier messages without a checksum survive, even a crash.
func TestChecksumsAreTurnedOn(t *testing.T) {
	t.Parallel()

	dir := storetest.TempDir(t)
	s := open(t, smallConfig(dir), Options{})
	s.put(message("T", 0, "before", "k", "v"), message("T", 0, "no properties"))
	must(t, s.Close())
	s = open(t, checksumConfig(dir), Options{})
	s.put(message("T", 0, "after"))
	s.awaitDispatch()
	cfg := checksumConfig(killImage(t, s.cfg))
	equal(t, open(t, cfg, Options{}).bodies("T", 0, 0), []string{"before", "no properties", "after"})
}

// TestPropertiesWithChecksumAreLimited: the checksum counts.
func TestPropertiesWithChecksumAreLimited(t *testing.T) {
	t.Parallel()

	cfg := checksumConfig(storetest.TempDir(t))
	cfg.MappedFileSizeCommitLog = 256 << 10

	s := open(t, cfg, Options{})
	for _, row := range []struct {
		size int
		end  string
		want Status
	}{
		{protocol.MaxPropertiesLen - 21, "\x02", PutOK},
		{protocol.MaxPropertiesLen - 20, "\x02", PropertiesSizeExceeded},
		{protocol.MaxPropertiesLen - 22, "v", PutOK},
		{protocol.MaxPropertiesLen - 21, "v", PropertiesSizeExceeded},
	} {
		m := message("T", 0, "x")
		m.Properties = "k\x01" + strings.Repeat("v", row.size-3) + row.end
		if got := s.append(m).Status; got != row.want {
			t.Errorf("%d bytes that end with %q: %v, want %v", row.size, row.end, got, row.want)
		}
	}

	equal(t, s.checksums(), 2)
}
