//go:build !linux || portable

package sysmon

const hasProc = false
