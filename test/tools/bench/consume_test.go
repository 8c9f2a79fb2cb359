package main

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
)

func TestReceiptsWantEachMessageOnce(t *testing.T) {
	for _, c := range []struct {
		name      string
		numbers   []int
		afterLast error
		want      string
	}{
		{"all", []int{2, 0, 1}, nil, ""},
		{"lost", []int{2, 0}, nil, "only 2 of 3"},
		{"duplicate in place of a lost one", []int{0, 0, 1}, nil, "0 was delivered twice"},
		{"duplicate after the last", []int{0, 1, 2, 1}, nil, "1 was delivered twice"},
		{"unknown", []int{0, 1, 3}, nil, "not been sent"},
		{"last acknowledgement fails", []int{0, 1, 2}, errors.New("timeout"), "timeout"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newReceipts(3)
			for _, number := range c.numbers {
				r.add(numberedMessage(number, 8).Body)
			}

			r.wait(t.Context())
			r.fail(c.afterLast)
			if _, err := r.status(); (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s: error %v, want %q", c.name, err, c.want)
			}
		})
	}
}
