package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/profiles/faults"
)

func TestCorrupt(t *testing.T) {
	t.Parallel()

	const written = 100
	content := append(bytes.Repeat([]byte("x"), written), make([]byte, 3<<20)...)
	for _, damage := range []faults.Damage{"", faults.Truncate, faults.Delete} {
		dir := t.TempDir()
		outside := filepath.Join(t.TempDir(), "outside")
		log := filepath.Join(dir, "log")
		if err := errors.Join(os.Mkdir(log, 0o755), os.WriteFile(log+"/0", content, 0o600),
			os.WriteFile(log+"/1", content[written:], 0o600),
			os.WriteFile(outside, content, 0o600), os.Symlink(outside, log+"/2"), os.WriteFile(dir+"/other", content, 0o600)); err != nil {
			t.Fatal(err)
		}

		done, err := (*Sandbox)(nil).Corrupt(dir, "l*", damage)
		if err != nil || (len(done) != 1 && damage != faults.Delete) {
			t.Fatalf("%s: %v, %v", damage, done, err)
		}

		got, err := os.ReadFile(log + "/0")
		var want []string
		switch damage {
		case faults.Delete:
			if errors.Is(err, os.ErrNotExist) {
				want = []string{"deleted log/0"}
			}
		case faults.Truncate:
			want = []string{fmt.Sprintf("truncated log/0 at byte %d of 100 written", len(got))}
		default:
			for i := range got {
				if diff := got[i] ^ content[i]; diff != 0 && bits.OnesCount8(diff) == 1 && i < written {
					want = append(want, fmt.Sprintf("flipped bit %d in log/0 at byte %d of 100 written", bits.TrailingZeros8(diff), i))
				}
			}
		}

		if done[0].Text != strings.Join(want, "; ") {
			t.Errorf("%s: recorded %q, found %q", damage, done, want)
		}

		for _, name := range []string{outside, dir + "/other"} {
			if got, _ := os.ReadFile(name); !bytes.Equal(got, content) {
				t.Errorf("%s: %s was damaged", damage, name)
			}
		}

		if _, err := (*Sandbox)(nil).Corrupt(dir, "nothing", damage); err == nil {
			t.Errorf("%s: no error without a file", damage)
		}
	}
}
