package bug

import (
	"errors"
	"os"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
)

func plantedDefect() { panic("boom") }

func TestPanicKeepsItsStackAcrossGoroutinesAndProcesses(t *testing.T) {
	err := Catch(func() error {
		var group Group
		group.Go(plantedDefect)
		group.Wait()
		return nil
	})

	received := i18n.MessageOf(errors.Join(err, os.ErrClosed)).Err()
	if !errors.Is(received, Err) || !strings.Contains(received.Error(), "bug.plantedDefect") {
		t.Errorf("got %v", received)
	}
}
