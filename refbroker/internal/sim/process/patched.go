//go:build simgo

package process

import "runtime"

const patched = true

type state = runtime.SimProcess

func seedBubble(seed uint64)           { runtime.SimSeed(seed) }
func enter(s *state) (previous *state) { return runtime.SimEnter(s) }
