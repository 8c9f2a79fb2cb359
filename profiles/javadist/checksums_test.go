package javadist

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"rmqbench/internal/i18n"
)

func TestDownloadsAreVerified(t *testing.T) {
	for _, tt := range []struct{ version, script, problem, notice string }{
		{"1.0.0", "printf good >a.jar", "", ""},
		{"1.0.0", "printf evil >a.jar", "a.jar does not match", ""},
		{"1.0.0", "printf good >a.jar; printf good >extra.jar", "extra.jar does not match", ""},
		{"2.0.0", "printf other >a.jar", "", "not verified"},
	} {
		bin, _ := FakeMachine(t)
		checksums = fstest.MapFS{"checksums/kafka-1.0.0.sha256": {Data: fmt.Appendf(nil, "%x  a.jar\n", sha256.Sum256([]byte("good")))}}
		WriteScript(t, filepath.Join(bin, "mvn"),
			`for a in "$@"; do case $a in -DoutputDirectory=*) mkdir "${a#*=}" && cd "${a#*=}" || exit;; esac; done; `+tt.script)
		notices := ""
		d, err := Product{Name: "Kafka", Version: tt.version}.Fetch(t.Context(), func(m i18n.Message) { notices += m.Text })
		if d.isCached() != (tt.problem == "") || !strings.Contains(fmt.Sprint(err), tt.problem) ||
			!strings.Contains(notices, tt.notice) {
			t.Errorf("%s: cached %t, error %v, notices %q", tt.script, d.isCached(), err, notices)
		}
	}
}

// IsPinned is for the tests that import package profiles.
func IsPinned(product, version string) bool { return len(pinnedJars(product, version)) > 0 }
