//go:build !race

package clientgrpc

const raceEnabled = false
