package arrival

// SendWindow says what limited a producer group with `arrivals: max` in a phase, in one generator.
type SendWindow struct {
	Phase, Group                 int     // indices in the plan
	Max                          int     // sends in flight
	ByTarget, ByGenerator, ByMax int     // results, by what limited their round
	CPU                          float64 // cores that the generator used
}
