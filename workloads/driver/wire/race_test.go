//go:build race

package wire

// sync.Pool drops items at random under the race detector.
const allocsPerSend = 12
