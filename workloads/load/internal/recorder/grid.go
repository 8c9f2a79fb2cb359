package recorder

// Grid has a T for each phase and group of a run.
type Grid[T any] struct {
	groups int
	cells  []T // of one phase after the other
}

func NewGrid[T any](phases, groups int) Grid[T] {
	return Grid[T]{groups, make([]T, phases*groups)}
}

func (g *Grid[T]) At(phase, group int) *T { return &g.cells[phase*g.groups+group] }

// Phase returns what a phase has, by group.
func (g *Grid[T]) Phase(phase int) []T { return g.cells[phase*g.groups : (phase+1)*g.groups] }

// Each calls f for all phases and groups.
func (g *Grid[T]) Each(f func(phase, group int, cell *T)) {
	for i := range g.cells {
		f(i/g.groups, i%g.groups, &g.cells[i])
	}
}
