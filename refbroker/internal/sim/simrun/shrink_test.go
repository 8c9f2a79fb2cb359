package main

import (
	"slices"
	"testing"
)

func TestShrinkFindsTheCauses(t *testing.T) {
	t.Parallel()

	var faults []int
	for i := range 29 {
		faults = append(faults, i)
	}

	for _, causes := range [][]int{{}, {0}, {28}, {3, 4, 17}, faults} {
		got := shrink(faults, func(rest []int) bool {
			return !slices.ContainsFunc(causes, func(cause int) bool { return !slices.Contains(rest, cause) })
		})
		if !slices.Equal(got, causes) {
			t.Errorf("got %v, want %v", got, causes)
		}
	}
}
