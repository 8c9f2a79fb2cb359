//go:build linux && !portable

package sysmon

// hasProc says whether the system has Linux's /proc.
const hasProc = true
