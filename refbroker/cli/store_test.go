package cli

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestStoreCommands runs the commands over the store of a broker that has run.
func TestStoreCommands(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	file := filepath.Join(dir, "broker.conf")
	text := "storePathRootDir=" + dir +
		"/store\nlistenPort=0\nbrokerIP1=127.0.0.1\nmappedFileSizeCommitLog=65536\nmaxHashSlotNum=100\nmaxIndexNum=1000\n"
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}

	n := startNode(t, "broker", "-c", file)
	if code := n.stop(); code != exitOK {
		t.Fatal(code, n.stderr)
	}

	for name, group := range map[string]string{"consumerOffset.json": "Now", "lmqConsumerOffset.json": "Once"} {
		if err := os.WriteFile(filepath.Join(dir, "store", "config", name), []byte(`{"offsetTable":{"T@`+group+`":{0:1}}}`),
			0o644); err != nil {
			t.Fatal(err)
		}
	}

	for _, c := range []struct {
		args      string
		code      int
		out, errs string
	}{
		{"store verify -c " + file, exitOK, "sound: 0 errors", ""},
		{"store verify " + dir + "/store -c " + file + " --json", exitOK, `"sound": true`, ""},
		{"store stats -c " + file, exitOK, "closed in order", ""},
		{"store stats -c " + file, exitOK, "\nNow ", ""}, // enableLmq is not set
		{"store stats " + dir + "/store", exitOK, "\nOnce ", ""},
		{"store dump checkpoint -c " + file, exitOK, "physicMsgTimestamp", ""},
		{"store dump records -c " + file, exitOK, "", ""},
		{"store dump queue -c " + file, exitUsage, "", "no queue given: pass --topic and --queue"},
		{"store dump queue --topic T --queue 0 -c " + file, exitFailed, "", "topic T has no queue 0"},
		{"store dump records --limit -5 -c " + file, exitUsage, "", "--limit is -5"},
		{"store dump index --key k -c " + file, exitUsage, "", "a key is TOPIC#KEY"},
		{"store verify", exitUsage, "", "no store given"},
		{"store verify " + dir, exitUsage, "", "no message store in"},
		{"store verify " + file, exitUsage, "", "is a file"},
		{"store verify a b", exitUsage, "", "want one directory"},
		{"store verify -c " + dir + "/none", exitUsage, "", "cannot be read"},
		{"store forget", exitUsage, "", "refbroker: unknown command or argument \"forget\"; see refbroker store --help"},
		{"store dump records --limit x", exitUsage, "", "--limit x: want a whole number; see refbroker store dump records --help"},
		{"broker -p autoCreateTopicEnable=false", exitOK, "autoCreateTopicEnable=true\n",
			"autoCreateTopicEnable=false has no effect here"},
		{"namesrv a=b start", exitUsage, "", "unknown command or argument \"start\""},
		{"store dump --help", exitOK, "Examples:\n  refbroker store dump records ~/store", ""},
	} {
		var out, errs bytes.Buffer
		code := Run(context.Background(), strings.Fields(c.args), &out, &errs)
		if code != c.code || !strings.Contains(out.String(), c.out) || !strings.Contains(errs.String(), c.errs) {
			t.Errorf("%s: exit code %d, want %d\n%s%s", c.args, code, c.code, &out, &errs)
		}
	}

	var errs bytes.Buffer
	interrupted, interrupt := context.WithCancel(context.Background())
	interrupt()
	if code := Run(interrupted, []string{"store", "dump", "checkpoint", "-c", file}, io.Discard, &errs); code != exitFailed ||
		errs.String() != "refbroker: interrupted\n" {
		t.Errorf("interrupted: exit code %d\n%s", code, &errs)
	}

	errs.Reset()
	reader, output, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer output.Close()

	reader.Close()
	if code := Run(context.Background(), []string{"store", "dump", "checkpoint", "-c", file}, output, &errs); code != exitOK ||
		errs.Len() > 0 {
		t.Errorf("a reader that has enough: exit code %d\n%s", code, &errs)
	}

	damage(t, dir+"/store/config/topics.json")
	if code := Run(context.Background(), []string{"store", "verify", "-c", file}, output, &errs); code != exitFailed {
		t.Errorf("damaged: exit code %d\n%s", code, &errs)
	}
}

// damage makes a JSON file and its backup unreadable.
func damage(t *testing.T, path string) {
	t.Helper()
	for _, p := range []string{path, path + ".bak"} {
		if err := os.WriteFile(p, []byte("{"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// Without storePathRootDir in the file, the store commands use the broker's default directory.
func TestDefaultStoreDir(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	file := filepath.Join(home, "broker.conf")
	if err := os.WriteFile(file, []byte("brokerName=broker-a\n"), 0o644); err != nil {
		t.Fatal(err)
	}

	var errs bytes.Buffer
	if code := Run(context.Background(), []string{"store", "verify", "-c", file}, io.Discard, &errs); code != exitUsage ||
		!strings.Contains(errs.String(), "no message store at "+home+"/store") {
		t.Errorf("exit code %d, %s", code, &errs)
	}
}
