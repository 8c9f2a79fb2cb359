package proc

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestKeptLogsAreBoundedAndHaveNoSecrets(t *testing.T) {
	t.Parallel()

	const secrets = `given as hush1
PlainAccessConfig{accessKey='app', secretKey='hush2'}
user {\"password\":\"hush3\"}
fetching http://me:hush4@host/
`
	filler := strings.Repeat(strings.Repeat("x", 1023)+"\n", 2*(keptHead+keptTail)/1024)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "broker.log"), []byte("first\n"+filler+secrets+"last\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	to := filepath.Join(t.TempDir(), "broker-a")
	if err := KeepOwnLogs(dir, "*.log", to, strings.NewReplacer("hush1", "")); err != nil {
		t.Fatal(err)
	}

	kept, err := os.ReadFile(filepath.Join(to, "broker.log"))
	text := string(kept)
	hasEnds := strings.HasPrefix(text, "first\n") && strings.HasSuffix(text, "last\n") && strings.Contains(text, "left out")
	if !hasEnds || len(text) > keptHead+keptTail+100 || strings.Contains(text, "hush") {
		t.Errorf("%d bytes (%v), which end with %s", len(text), err, text[max(0, len(text)-200):])
	}
}
