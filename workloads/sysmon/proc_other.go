//go:build !linux || portable

package sysmon

const hasProc = false

func readSockets() map[socket]tcpCounters { return nil }
