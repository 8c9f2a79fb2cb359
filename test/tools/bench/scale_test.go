package main

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func TestHugeBacklogExceedsMemory(t *testing.T) {
	t.Parallel()

	for _, memory := range []int64{4 << 30, 24 << 30, 256 << 30} {
		h := planBacklog(hugeMessages, memory)
		if log := h.messages * int64(h.size+recordOverhead); h.messages != hugeMessages || log <= memory {
			t.Errorf("%d bytes of memory: %d messages in a log of %d bytes", memory, h.messages, log)
		}
		if small := planBacklog(1000, memory); small.messages != 1024 || small.size != h.size {
			t.Errorf("a trial has %+v, and the whole backlog %+v", small, h)
		}
	}
}

func TestHugeBacklogLeavesATenthOfTheDisk(t *testing.T) {
	t.Parallel()
	h := planBacklog(hugeMessages, 24<<30) // a little over 32 GB
	if err := h.checkSpace(50e9, 45e9); err != nil {
		t.Error(err)
	}
	if err := h.checkSpace(155e9, 45e9); err == nil || !strings.Contains(err.Error(), "after 25.0 GB") {
		t.Errorf("the same free space on a larger disk: %v", err)
	}
}

func TestSearchHeap(t *testing.T) {
	t.Parallel()

	for needed, want := range map[int]int{1: 64, 100: 128, 256: 256, 1025: 2048, 4096: 4096, 5000: 8192} {
		var tried []int
		got, err := searchHeap(8192, func(heap int) (bool, error) {
			tried = append(tried, heap)
			return heap >= needed, nil
		})
		if got != want || err != nil || len(tried) != 3 || (want > minHeap && !slices.Contains(tried, want/2)) {
			t.Errorf("%d MiB are needed: got %d, %v after trying %v; want %d", needed, got, err, tried, want)
		}
	}

	broken := errors.New("the reference has failed")
	if _, err := searchHeap(8192, func(int) (bool, error) { return false, broken }); !errors.Is(err, broken) {
		t.Errorf("got %v, want %v", err, broken)
	}
}
