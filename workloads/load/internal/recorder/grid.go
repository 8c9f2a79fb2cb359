package recorder

// Grid is a table with one T per phase and group.
type Grid[T any] struct {
	groups int
	cells  []T // phase by phase
}

// NewGrid returns a grid of zero values.
func NewGrid[T any](phases, groups int) Grid[T] {
	return Grid[T]{groups, make([]T, phases*groups)}
}

// At returns one cell.
func (g *Grid[T]) At(phase, group int) *T { return &g.cells[phase*g.groups+group] }

// Phase returns the cells of a phase, by group.
func (g *Grid[T]) Phase(phase int) []T { return g.cells[phase*g.groups : (phase+1)*g.groups] }

// Each calls f for all phases and groups.
func (g *Grid[T]) Each(f func(phase, group int, cell *T)) {
	for i := range g.cells {
		f(i/g.groups, i%g.groups, &g.cells[i])
	}
}
