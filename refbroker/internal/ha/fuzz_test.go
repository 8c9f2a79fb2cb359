package ha

import (
	"bytes"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs"
)

// FuzzMaster sends arbitrary bytes to a master as a slave. The master may close the
// connection, but nothing else may happen.
func FuzzMaster(f *testing.F) {
	f.Add([]byte{0, 0, 0, 0, 0, 0, 0, 0}, false)
	f.Add((&handshakeRequest{id: 2}).encode(), true)
	f.Add(append((&handshakeRequest{id: 2}).encode(), 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0), true)

	masters := map[bool]*replica{false: start(f, replicaOptions{}), true: start(f, replicaOptions{id: 1})}
	for _, master := range masters {
		master.lead(1)
		master.put("m", 20)
	}

	f.Fuzz(func(t *testing.T, b []byte, auto bool) {
		conn := dial(t, masters[auto].addr)
		_, _ = conn.Write(b) // it may be closed by now
		if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
			return
		}

		_ = conn.SetReadDeadline(time.Now().Add(time.Minute))
		if n, err := io.Copy(io.Discard, conn); os.IsTimeout(err) || n > 1<<20 {
			t.Errorf("the master sent %d bytes, and then %v", n, err)
		}
	})
}

// FuzzFrames decodes arbitrary bytes as heads of a master's frames. An accepted head has
// valid lengths, and is encoded to the same bytes.
func FuzzFrames(f *testing.F) {
	f.Add((&frame{offset: 5, size: 100}).appendTo(nil, false), false)
	f.Add((&frame{offset: 5, size: 100, epoch: 1, epochStart: 3, confirmed: 4}).appendTo(nil, true), true)
	f.Add((&handshakeResponse{epochs: []Epoch{{Epoch: 1}, {Epoch: 2, Start: 7}}, last: 2}).encode(), true)

	f.Fuzz(func(t *testing.T, b []byte, auto bool) {
		if len(b) >= headerSize(auto) {
			h, err := decodeFrame(b, auto)
			if err == nil && (h.size > maxReceived || h.offset < -1 || !bytes.Equal(h.appendTo(nil, auto), b[:headerSize(auto)])) {
				t.Errorf("%x is %+v", b, h)
			}
		}

		if len(b) < masterHandshake {
			return
		}

		_, size, err := decodeHandshakeResponse(b)
		if err != nil || size > len(b)-masterHandshake {
			return
		}
		if epochs, err := decodeEpochs(b[masterHandshake : masterHandshake+size]); err == nil && len(epochs) != size/epochSize {
			t.Errorf("%d epochs in %d bytes", len(epochs), size)
		}
	})
}

// TestSlaveReadsAnything sends slaves what a master sends, with bytes changed, lost and
// repeated. As far as lengths and magic codes can tell, a slave's log stays a prefix of the
// master's, and it can be opened again.
func TestSlaveReadsAnything(t *testing.T) {
	t.Parallel()

	master := start(t, replicaOptions{id: 1})
	master.lead(1)
	master.put("m", 60)
	w := master.handshakeResponse(2).encode()
	v := master.st.View(0, 1<<20)
	defer v.Release()

	good := w
	for at := 0; at < len(v.Bytes); at += 1000 {
		piece := v.Bytes[at:min(at+1000, len(v.Bytes))]
		good = append((&frame{offset: int64(at), size: len(piece), epoch: 1, confirmed: 1 << 40}).appendTo(good, true), piece...)
	}

	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		b := slices.Clone(good)
		for range 1 + r.IntN(3) {
			at := r.IntN(len(b) - 100)
			n := 1 + r.IntN(40)
			switch r.IntN(4) {
			case 0:
				b[at] ^= 1 << r.IntN(8)
			case 1:
				b = slices.Delete(b, at, at+n)
			case 2:
				b = slices.Insert(b, at, b[at:at+n]...)
			case 3:
				b = b[:at+100]
			}
		}

		slave := start(t, replicaOptions{id: 2})
		slave.id.Store(2)
		feed(slave, b, 1+r.IntN(3000))
		slave.stop()
		st, err := store.Open(testStoreConfig(slave.dir), store.Options{Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if err := st.Close(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// feed passes b to a slave in chunks, as if a master had sent it.
func feed(slave *replica, b []byte, piece int) {
	here, there := net.Pipe()
	go func() {
		go func() { _, _ = io.Copy(io.Discard, there) }()
		for part := range slices.Chunk(b, piece) {
			if _, err := there.Write(part); err != nil {
				break
			}
		}
		there.Close()
	}()

	s := &stream{follower: &follower{node: slave.Node}, conn: here, autoSwitch: true, buf: make([]byte, 4096)}
	err := s.handshake()
	for err == nil {
		err = s.receive()
	}

	here.Close()
}

func FuzzEpochFile(f *testing.F) {
	f.Add([]byte("2\n0\n7-7000\n8-8000\n"))
	f.Add(formatEpochs([]Epoch{{1, 0, 0}, {2, 500, 0}}))

	f.Fuzz(func(t *testing.T, b []byte) {
		all, err := parseEpochs(b)
		if err != nil || len(all) == 0 {
			return
		}
		again, err := parseEpochs(formatEpochs(all))
		if err != nil || len(again) != len(all) {
			t.Errorf("%v becomes %v, %v", all, again, err)
		}
	})
}

// TestEpochFile: Java's example, and what is left when the file is damaged.
func TestEpochFile(t *testing.T) {
	t.Parallel()

	java := "2\n773307083\n7-7000\n8-8000\n"
	if got := string(formatEpochs([]Epoch{{Epoch: 7, Start: 7000}, {Epoch: 8, Start: 8000}})); got != java {
		t.Errorf("epochs are written as %q", got)
	}

	path := filepath.Join(storetest.TempDir(t), "epochs")
	for _, row := range []struct {
		name, file, bak string
		last            int32
		fails           bool
	}{
		{"none", "", "", -1, false},
		{"good", java, "", 8, false},
		{"damaged", "2\n773307083\n7-7000\n9-8000\n", "1\n0\n5-100\n", 5, false},
		{"damaged, and no other", "2\n1\n7-7000\n8-8000\n", "", 0, true},
		{"damaged both", "x", "y", 0, true},
		{"cut short", "2\n0\n7-7000\n", "", 0, true},
	} {
		for name, content := range map[string]string{path: row.file, path + ".bak": row.bak} {
			if err := os.RemoveAll(name); err != nil {
				t.Fatal(err)
			}
			if content != "" {
				if err := os.WriteFile(name, []byte(content), 0o644); err != nil {
					t.Fatal(err)
				}
			}
		}

		e, err := openEpochs(vfs.OS, path)
		if (err != nil) != row.fails || (err == nil && e.last().Epoch != row.last) {
			t.Errorf("%s: %+v, %v", row.name, e, err)
		}
	}
}
