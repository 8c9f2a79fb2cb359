//go:build !simgo

package process

const patched = false

type state struct{}

func seedBubble(uint64)             {}
func enter(*state) *state           { return nil }
func (*state) Pause()               {}
func (*state) Resume()              {}
func (*state) SetClockOffset(int64) {}
