package capacity

import (
	"cmp"
	"math"

	"rmqbench/profiles"
)

// targetLimits is what a search does differently for the kinds of target.
type targetLimits struct {
	needsMaxRate bool    // the user must limit the rate
	grow         float64 // see Options.Grow
	maxNodeCores int     // how many of this machine's cores a node may use
}

func limitsOf(p *profiles.Profile) targetLimits {
	if p.StartsNodes() {
		return targetLimits{grow: 4, maxNodeCores: cmp.Or(p.MaxProcs, math.MaxInt)}
	}

	// An external cluster may have other users, so the search approaches its capacity with more care.
	return targetLimits{needsMaxRate: true, grow: 2}
}
