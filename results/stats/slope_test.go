package stats

import "testing"

func TestSlope(t *testing.T) {
	t.Parallel()

	var line []Point
	for x := range MinSlopePoints {
		line = append(line, Point{float64(x), 3 * float64(x)})
	}
	line[4].Y = 1e6

	if slope, atLeast, ok := Slope(line); slope != 3 || atLeast > 3 || !ok {
		t.Errorf("a line with an outlier: %v, %v, %v", slope, atLeast, ok)
	}
	for name, points := range map[string][]Point{"few": line[1:], "none": nil, "all at one place": make([]Point, 20)} {
		if _, _, ok := Slope(points); ok {
			t.Errorf("%s: there is a slope", name)
		}
	}
}
