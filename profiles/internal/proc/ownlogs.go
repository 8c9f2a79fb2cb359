package proc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"rmqbench/internal/secret"
)

// Of a long log, the start has the settings and the recovery, and the end has what went wrong. The
// sizes are in bytes. A broker logs about 50 KB while it starts.
const (
	keptHead = 1 << 20
	keptTail = 3 << 20
)

// KeepOwnLogs copies the files in dir that match a pattern (see Config.OwnLogs) to the directory to,
// without their secrets. It leaves out empty files, and the middle of long ones.
func KeepOwnLogs(dir, pattern, to string, filter *strings.Replacer) (err error) {
	for name, size := range fileSizes(dir, pattern) {
		if size > 0 {
			err = errors.Join(err, keepLog(filepath.Join(dir, name), size, to, filter))
		}
	}
	return err
}

func keepLog(path string, size int64, to string, filter *strings.Replacer) error {
	text, err := readEnds(path, size)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		return err
	}

	concealed := secret.ConcealLog(filter.Replace(string(text)))
	return os.WriteFile(filepath.Join(to, filepath.Base(path)), []byte(concealed), 0o644)
}

// readEnds returns a short file, or else both of its ends.
func readEnds(path string, size int64) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	if size <= keptHead+keptTail {
		return io.ReadAll(io.LimitReader(file, size))
	}

	head, headErr := io.ReadAll(io.LimitReader(file, keptHead))
	tail, tailErr := io.ReadAll(io.NewSectionReader(file, size-keptTail, keptTail))

	// Only whole lines are kept, because a part of a secret would not be recognized.
	head = head[:bytes.LastIndexByte(head, '\n')+1]
	_, tail, _ = bytes.Cut(tail, []byte("\n"))

	omitted := size - int64(len(head)+len(tail))
	text := fmt.Appendf(head, "[rmqbench has left out %d bytes here]\n%s", omitted, tail)
	return text, errors.Join(headErr, tailErr)
}
