package mutation

import (
	"strings"
	"testing"
	"testing/fstest"
)

const original = `package shop

var limit = 10

func (c *Cart) Add(price, count int) {
	total := price * count
	if total > limit {
		return
	}
	c.sum += total
}

func (c *Cart) Remove(total int) { c.sum -= total }
`

var ignoreCount = Mutation{
	Package: "shop",
	Func:    "Cart.Add",
	Old:     "$cart.sum += $total",
	New:     "if ACTIVE { $total = $price }; §",
	Context: []string{"$total := $price * $count"},
}

func plantIn(source string, mutations map[string]Mutation) (map[string]string, error) {
	return Plant(fstest.MapFS{"shop/cart.go": {Data: []byte(source)}}, "DEFECT", mutations)
}

func TestMutationSurvivesEdits(t *testing.T) {
	t.Parallel()

	tests := []struct {
		name  string
		edits []string
		want  string
	}{
		{"unchanged", nil, `if (activeDefect == "count") { total = price }; c.sum += total`},
		{"renamed", []string{"total", "amount", "price", "each", "c.", "cart.", "(c ", "(cart "},
			`if (activeDefect == "count") { amount = each }; cart.sum += amount`},
		{"names exchanged", []string{"price", "count", "count", "price"}, `{ total = count }; c.sum += total`},
		{"wrapped", []string{"+= total", "+= // in cents\n total"}, "{ total = price }; c.sum += // in cents\n total"},
	}

	for _, tt := range tests {
		files, err := plantIn(strings.NewReplacer(tt.edits...).Replace(original), map[string]Mutation{"count": ignoreCount})
		if err != nil || !strings.Contains(files["shop/cart.go"], tt.want) {
			t.Errorf("%s: got %v and\n%s\nwant %s", tt.name, err, files["shop/cart.go"], tt.want)
		}
		if added := files["shop/activedefect.go"]; !strings.Contains(added, `activeDefect = os.Getenv("DEFECT")`) {
			t.Errorf("%s: the added file is %q", tt.name, added)
		}
	}
}

func TestMisfitsAreRefused(t *testing.T) {
	t.Parallel()

	tests := []struct {
		change func(*Mutation)
		want   string
	}{
		{func(m *Mutation) { m.Func = "Cart.Remove" }, "matches 0 times"},
		{func(m *Mutation) { m.Old = "c.sum += total" }, "matches 0 times"},
		{func(m *Mutation) { m.Old = "$total > $limit" }, "matches 0 times"},
		{func(m *Mutation) { m.Old = "$total" }, "matches 3 times"},
		{func(m *Mutation) { m.Context = []string{"$price"} }, "matches 4 times"},
		{func(m *Mutation) { m.Context = nil }, "no pattern identifies $price"},
		{func(m *Mutation) { m.New = "if ACTIVE { $total = price }; §" }, "names the variable price"},
		{func(m *Mutation) { m.New = "$total = $price; §" }, "no condition"},
	}

	for _, tt := range tests {
		m := ignoreCount
		tt.change(&m)
		if _, err := plantIn(original, map[string]Mutation{"count": m}); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: got %v, want %q", m, err, tt.want)
		}
	}

	_, err := plantIn(original, map[string]Mutation{"a": ignoreCount, "b": ignoreCount})
	if err == nil || !strings.Contains(err.Error(), "replace the same code") {
		t.Errorf("two defects in one place: got %v", err)
	}
}
