//go:build !race

package store

// stride is the step of sweeps over operations or seeds. It is larger under the race detector, which is slow
// and gains nothing from most steps.
const raceEnabled, stride = false, 1
