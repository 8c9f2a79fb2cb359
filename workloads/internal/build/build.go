// Package build identifies the running binary, for the record of a run, and so that the processes of a fleet can tell
// whether they speak the same protocol. It is safe for concurrent use.
package build

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"sync"

	"rmqbench/results"
)

// Tool identifies this binary by its build information. A build without version control has no commit.
func Tool() results.Tool {
	t := results.Tool{Version: "unknown", Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return t
	}

	t.Version = info.Main.Version

	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			t.Commit = s.Value
		case "vcs.modified":
			t.Modified = s.Value == "true"
		}
	}

	return t
}

// Identify returns Tool, and adds the hash of the binary if no commit identifies its sources.
func Identify() results.Tool {
	tool := Tool()
	if tool.Commit == "" || tool.Modified {
		tool.SHA256 = binaryHash()
	}
	return tool
}

// Same reports whether two results of Identify have the same sources. The version of Go does not matter.
func Same(a, b results.Tool) bool { return a.Commit == b.Commit && a.SHA256 == b.SHA256 }

// Describe returns the version of a tool, and enough of its hash or commit to tell it from another build.
func Describe(t results.Tool) string {
	return fmt.Sprintf("%s (%.12s)", t.Version, cmp.Or(t.SHA256, t.Commit))
}

// binaryHash returns the SHA-256 of this binary, or "" if it cannot be read.
var binaryHash = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}

	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()

	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return ""
	}
	return hex.EncodeToString(sum.Sum(nil))
})
