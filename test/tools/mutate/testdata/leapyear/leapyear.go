// Package leapyear has one condition that its test does not need.
package leapyear

func days(year int) int {
	if year%4 == 0 && (year%100 != 0 || year%400 == 0) {
		return 366
	}
	return 365
}
