package javadist

import (
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"rmqbench/internal/i18n"
)

//go:embed checksums
var embeddedChecksums embed.FS

// checksums has the output of sha256sum for the jars of each tested version. Tests replace it.
var checksums fs.FS = embeddedChecksums

// pinnedJars returns the SHA-256 of each jar by its name. It is empty for a version that is not pinned.
func pinnedJars(product, version string) map[string]string {
	text, _ := fs.ReadFile(checksums, "checksums/"+product+"-"+version+".sha256") // it can only be missing
	pins := map[string]string{}
	for line := range strings.Lines(string(text)) {
		sum, name, _ := strings.Cut(strings.TrimSpace(line), "  ")
		pins[name] = sum
	}
	return pins
}

// verifyJars returns an error if a file in dir is not one of the pinned jars. For a version that is not pinned, it
// only tells notice.
func verifyJars(dir, product, version string, notice func(i18n.Message)) error {
	pins := pinnedJars(product, version)
	if len(pins) == 0 {
		notice(i18n.Sprintf("rmqbench has no checksums for %s %s, so its jars are not verified", product, version))
		return nil
	}

	jars, err := os.ReadDir(dir)
	for _, jar := range jars {
		content, err := os.ReadFile(filepath.Join(dir, jar.Name()))
		if err != nil {
			return err
		}
		if fmt.Sprintf("%x", sha256.Sum256(content)) != pins[jar.Name()] {
			return i18n.Errorf("%s does not match the checksums of %s %s, so the download was discarded: "+
				"delete that jar from Maven's local repository, and check the mirrors in settings.xml", jar.Name(), product, version)
		}
	}

	return err
}
