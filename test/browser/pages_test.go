//go:build browser

package browser

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/chromedp/chromedp"

	"rmqbench/report/capacity"
	"rmqbench/report/locale"
	"rmqbench/report/reporttest"
)

// TestPages opens each kind of page from its file, as users do.
func TestPages(t *testing.T) {
	dir := t.TempDir()
	for day := 1; day <= 5; day++ {
		writeRun(t, filepath.Join(dir, "before", fmt.Sprint(day)), "go-single", day, 1000+int64(day))
		writeRun(t, filepath.Join(dir, "after", fmt.Sprint(day)), "go-single", day+5, 5000+int64(day))
	}

	writeRun(t, filepath.Join(dir, "failover"), "go-controller", 1, 1000, failover)
	rmqbench(t, dir, 0, "report", "failover")
	rmqbench(t, dir, 0, "report", "before/2", "--lang", "zh")
	rmqbench(t, dir, 0, "compare", "before", "after", "--out", "compare.html")
	rmqbench(t, dir, 0, "gate", "before", "--baseline", "baseline.json", "--update")
	rmqbench(t, dir, 99, "gate", "after", "--baseline", "baseline.json", "--html", "gate.html")
	rmqbench(t, dir, 0, "trend", "before", "after", "--out", "trend.html")
	if _, err := capacity.Save(reporttest.Capacity(), dir, locale.English); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct {
		name, file string
		hover      bool
	}{
		{"report", "failover/report.html", true}, {"chinese", "before/2/report.html", true}, {"comparison", "compare.html", true},
		{"capacity", "report.html", true}, {"gate", "gate.html", false}, {"trend", "trend.html", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			p := open(t, "file://"+filepath.Join(dir, tt.file))
			p.expect("visible('.verdict')[0].getBoundingClientRect().bottom < innerHeight")
			p.checkFolding()
			p.checkLooks()
			if tt.hover {
				p.checkHover("figure[data-plot] svg[data-area]")
			}
			p.checkSorting()
			p.checkZoom()
		})
	}
}

// checkFolding checks that a page opens with at most two charts, and that a link and printing open its sections. It
// leaves all sections open.
func (p *tab) checkFolding() {
	p.Helper()
	const last = "all('section > details').at(-1)"
	p.expect("visible('header figure').length <= 2 && !%s.open", last)
	p.expect("document.documentElement.scrollHeight < 2200")

	p.expect("dispatchEvent(new Event('beforeprint')) && all('details').every(d => d.open)")
	p.expect("dispatchEvent(new Event('afterprint')) && !%s.open", last)

	p.click("nav li:last-child a")
	p.await("%s.open", last)
	p.expect("all('section > details').every(d => d.open = true)")
}

// checkHover checks that a plot shows the values under the pointer, and only while it is there.
func (p *tab) checkHover(plot string) {
	p.Helper()
	const values = "visible('.values')[0]"
	p.hover(plot, 0.05)
	p.await(`/\d/.test(%s.querySelector('span').textContent) && visible('.cross').length`, values)
	first := eval[string](p, values+".textContent")
	p.hover(plot, 0.95)
	p.await("%s.textContent !== %q", values, first)
	p.expect("overflow().length === 0")
	p.hover("h1", 0.5)
	p.await("!%s", values)
}

// checkZoom zooms the first chart that offers it, and back.
func (p *tab) checkZoom() {
	p.Helper()
	eval[chromedp.Void](p, "openAll()")

	const plot = "figure[data-zoom] svg[data-range]"
	const linked = "all(`svg[data-axis='${visible('" + plot + "')[0].dataset.axis}']`)"
	whole := eval[string](p, "rangesOf("+linked+")")
	p.drag(plot, 0.3, 0.8)
	p.await("%[1]s.every(svg => svg.querySelector('.detail')) && rangesOf(%[1]s) !== %[2]q", linked, whole)
	p.expect("!rangesOf(%s).includes('|') && misplacedLabels().length === 0", linked)
	p.hover(plot, 0.5)
	p.await("visible('.cross').length === %s.filter(svg => svg.checkVisibility()).length", linked)
	p.expect(`/\d/.test(visible('.values span')[0].textContent)`)
	p.screenshot("zoomed")
	p.click(".zoomed .zoom button")
	p.await("rangesOf(%s) === %q && !all('.detail').length", linked, whole)
}

// checkSorting sorts the first column whose numbers differ, in both directions.
func (p *tab) checkSorting() {
	p.Helper()
	p.expect(`(() => {
		window.numbers = h => [...h.closest('table').tBodies[0].rows].map(r => Number(r.cells[h.cellIndex].dataset.sort));
		const button = visible('thead button').find(b => new Set(numbers(b.parentElement)).size > 1);
		return button.id = 'sorted';
	})()`)

	for _, order := range []struct{ name, holds string }{{"descending", ">="}, {"ascending", "<="}} {
		p.click("#sorted")
		p.await("sorted.parentElement.ariaSort === %q", order.name)
		p.expect("numbers(sorted.parentElement).every((v, i, column) => i === 0 || column[i-1] %s v)", order.holds)
	}
}
