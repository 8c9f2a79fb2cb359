package faults

import "testing"

func TestParseRole(t *testing.T) {
	t.Parallel()

	for target, want := range map[string]Role{
		"master of broker-a": {Master, "broker-a"}, "slave of b.1_x": {Slave, "b.1_x"},
		"any master": {Master, ""}, "any slave": {Slave, ""},
		"controller leader": {Leader, ""}, "controller follower": {Follower, ""},
		"broker-a": {}, "master": {}, "any": {}, "any controller": {}, "master of": {}, "master of a b": {},
		"any master of a": {}, "king of a": {}, "controller leader of a": {}, "a controller leader": {}, "": {},
	} {
		got, is := ParseRole(target)
		if got != want || is != (want != Role{}) {
			t.Errorf("%q: %+v, %t; want %+v", target, got, is, want)
		}
		if is && got.String() != target && "any "+got.String() != target {
			t.Errorf("%q is written as %q", target, got)
		}
	}
}

func TestIncludes(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		wanted, has Role
		want        bool
	}{
		{Role{Master, ""}, Role{Master, "a"}, true},
		{Role{Master, "a"}, Role{Master, "a"}, true},
		{Role{Master, "b"}, Role{Master, "a"}, false},
		{Role{Master, "a"}, Role{Slave, "a"}, false},
		{Role{Leader, ""}, Role{Leader, ""}, true},
		{Role{Slave, ""}, Role{}, false},
		{Role{}, Role{}, false}, // the target was no role, and the node has none
	} {
		if got := tt.wanted.Includes(tt.has); got != tt.want {
			t.Errorf("%+v includes %+v: %t", tt.wanted, tt.has, got)
		}
	}
}

// Every fault has one repair, and a repair has none.
func TestEnds(t *testing.T) {
	t.Parallel()

	for _, a := range Actions() {
		repairs := 0
		for _, b := range Actions() {
			if b.Ends(a) {
				repairs++
			}
		}

		if a.Kind() == 0 || (repairs == 1) != (a.Kind() != Repair) {
			t.Errorf("%s is of kind %d, and has %d repairs", a, a.Kind(), repairs)
		}
	}
}
