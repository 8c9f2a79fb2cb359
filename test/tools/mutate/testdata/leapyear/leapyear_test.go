package leapyear

import "testing"

func TestDays(t *testing.T) {
	for year, want := range map[int]int{1900: 365, 2023: 365, 2024: 366} {
		if got := days(year); got != want {
			t.Errorf("%d has %d days, want %d", year, got, want)
		}
	}
}
