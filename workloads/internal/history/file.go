package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"

	"rmqbench/internal/i18n"
)

// The file results.HistoryFile has one line of JSON for each entry. It is a series of Zstandard frames
// (RFC 8878) with checksums, so `zstd -dc` prints it, and a killed run leaves at most one torn frame.

const (
	// windowSize spans several entries of a large run. It bounds the memory of writer and reader.
	windowSize = 1 << 20
	// maxLine bounds the memory that a damaged file can take. An entry with a span for each of a
	// million queues is shorter.
	maxLine = 256 << 20
)

var newEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil,
		zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(windowSize))
})

// Write appends entries to a history, with one call of to.Write.
func Write(to io.Writer, entries ...Entry) error {
	var lines bytes.Buffer
	for i := range entries {
		if err := json.NewEncoder(&lines).Encode(&entries[i]); err != nil {
			return i18n.Errorf("writing the history: %w", err)
		}
	}

	encoder, err := newEncoder()
	if err == nil {
		_, err = to.Write(encoder.EncodeAll(lines.Bytes(), nil))
	}
	if err != nil {
		return i18n.Errorf("writing the history: %w", err)
	}
	return nil
}

// Read calls visit for each entry of a history, in order. The first entry has a Setup with a plan.
//
// A torn end is no error, because a run may be killed while it writes. Such a history has no
// Evidence. After any error, the caller must discard the entries that it has seen.
func Read(from io.Reader, visit func(*Entry)) error {
	frames, err := zstd.NewReader(from, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxLine))
	if err != nil {
		return err
	}
	defer frames.Close()

	lines := bufio.NewScanner(frames)
	lines.Buffer(nil, maxLine)
	lines.Split(func(data []byte, _ bool) (int, []byte, error) {
		return bufio.ScanLines(data, false) // a line without its end is torn
	})

	var setup *Setup
	number := 1
	for ; lines.Scan(); number++ {
		var entry Entry
		if err := json.Unmarshal(lines.Bytes(), &entry); err != nil {
			return describeDamage(number, err)
		}

		if number == 1 {
			setup = entry.Setup
		}
		if !entry.fits(setup) {
			return describeDamage(number, i18n.Errorf("the entry does not match the plan of the run"))
		}
		visit(&entry)
	}

	isTorn := errors.Is(lines.Err(), io.ErrUnexpectedEOF)
	switch {
	case lines.Err() != nil && !isTorn:
		return describeDamage(number, lines.Err())
	case setup == nil:
		return i18n.Errorf("the history has no entries")
	}
	return nil
}

func describeDamage(entry int, cause error) error {
	return i18n.Errorf("the history is damaged at entry %d: %w", entry, cause)
}

// fits reports whether the indexes in an entry are valid for a setup, which may be nil.
func (e *Entry) fits(setup *Setup) bool {
	if setup == nil || setup.Plan == nil {
		return false
	}

	for i := range e.Spans {
		if span := &e.Spans[i]; span.Consumes && uint(span.Client) >= uint(len(setup.Subscribers)) {
			return false
		}
	}
	return e.Window == nil || uint(e.Window.Threshold) < uint(len(setup.Plan.Thresholds))
}
