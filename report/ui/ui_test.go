//nolint:bodyclose // do closes every response when the test ends
package ui

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/reporttest"
	"rmqbench/results"
)

func TestMain(m *testing.M) { reporttest.Main(m) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listen(t testing.TB, dir string) *Server {
	s, err := Listen("127.0.0.1:0", Options{Dir: dir})
	must(t, err)
	t.Cleanup(func() { _ = s.http.Close() })
	return s
}

// addRun copies a run into dir.
func addRun(t testing.TB, dir, id string, rec *results.Record) string {
	dir = filepath.Join(dir, id)
	must(t, os.CopyFS(dir, os.DirFS(rec.Dir)))
	if !rec.Recovered {
		must(t, (&results.Record{Dir: dir, Run: rec.Run}).Save())
	}
	return dir
}

// do sends a request with pairs of header names and values.
func do(t testing.TB, method, url string, headers ...string) *http.Response {
	t.Helper()

	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	must(t, err)

	for pair := range slices.Chunk(headers, 2) {
		req.Header.Set(pair[0], pair[1])
	}

	req.Host = req.Header.Get("Host")
	resp, err := (&http.Client{Timeout: 2 * time.Minute}).Do(req)
	must(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// get returns a page without its scripts and styles, and fails unless it has the status and all texts.
func get(t testing.TB, s *Server, path string, status int, texts ...string) string {
	t.Helper()

	resp := do(t, "GET", s.URL+path)
	b, err := io.ReadAll(resp.Body)
	must(t, err)
	body := assets.ReplaceAllString(string(b), "")
	if resp.StatusCode != status {
		t.Errorf("%s: status %d, want %d: %.1000s", path, resp.StatusCode, status, body)
	}

	for _, text := range texts {
		if !strings.Contains(body, text) {
			t.Errorf("%s lacks %q: %.3000s", path, text, body)
		}
	}

	return body
}

var assets = regexp.MustCompile(`(?s)<style>.*?</style>|<script>.*?</script>`)

func matches(pattern, text string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		all = append(all, m[1])
	}
	return all
}

func listed(page string) string { return strings.Join(matches(`id="open-([^"]*)"`, page), " ") }

func TestListSortsAndFilters(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "runs")
	s := listen(t, dir)
	get(t, s, "", 200, "There are no runs")
	addRun(t, dir, "a", reporttest.Short(t, "go", 3, 1))
	addRun(t, dir, "series/1", reporttest.Short(t, "java", 1, 2))
	addRun(t, dir, "series/2", reporttest.Short(t, "java", 20, 3))

	for query, want := range map[string]string{
		"": "series/2 series/1 a", "sort=started": "a series/1 series/2", "sort=p99": "series/1 a series/2",
		"sort=nonsense&rows=-1": "series/2 series/1 a", "q=JAVA+pass": "series/2 series/1", "q=nothing&run=a": "a",
	} {
		if got := listed(get(t, s, "?"+query, 200)); got != want {
			t.Errorf("%q lists %q, want %q", query, got, want)
		}
	}

	must(t, os.RemoveAll(filepath.Join(dir, "series")))
	get(t, s, "", 200, "1 of 1 run ")
	get(t, s, "?lang=zh", 200, `lang="zh-CN"`, "/run?id=a&amp;lang=zh")
}

func TestListWarnsOfAnUnfairTest(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	cold := reporttest.Healthy()
	cold.Edit = func(r *results.Run) { r.Profile.Settings["java.warmUp"] = "none" }
	addRun(t, dir, "cold", cold.Open(t, "cold"))

	get(t, listen(t, dir), "", 200, "⚠ Java was not warmed up")
}

func TestListIsPaged(t *testing.T) {
	dir := t.TempDir()
	for i := range maxRead + 5 {
		must(t, os.CopyFS(filepath.Join(dir, fmt.Sprint(i)), fstest.MapFS{results.RunFile: {}}))
	}
	s := listen(t, dir)
	get(t, s, "", 200, "100 of 250 runs", "Reading 5 more")
	get(t, s, "?rows=400", 200, "255 of 255 runs")
}

func TestDamagedRunsAreListedWithTheirReason(t *testing.T) {
	dir := t.TempDir()
	good := reporttest.Short(t, "go", 1, 1)
	killed := reporttest.Healthy()
	killed.DieAt = 3
	addRun(t, dir, "good", good)
	addRun(t, dir, "killed", killed.Open(t, "killed"))
	must(t, os.Truncate(filepath.Join(addRun(t, dir, "cut", good), results.RunFile), 100))
	must(t, os.Truncate(filepath.Join(addRun(t, dir, "torn", good), "send.hlog"), 400))
	must(t, os.Remove(filepath.Join(addRun(t, dir, "headless", good), results.RunFile)))
	must(t, os.Mkdir(filepath.Join(dir, "pipe"), 0o755))
	must(t, syscall.Mkfifo(filepath.Join(dir, "pipe", results.RunFile), 0o644))
	s := listen(t, dir)
	get(t, s, "", 200, "6 of 6 runs", "PASS", "INCOMPLETE", "damaged or truncated", "send.hlog is missing or truncated",
		"it has no run.json", "special file")
	get(t, s, "run?id=killed", 200, "INCOMPLETE", `id="plot-rate"`)
	get(t, s, "run?id=torn", 200, "send.hlog")
	get(t, s, "run?id=cut", 422, "damaged or truncated")
	get(t, s, "run?id=pipe", 422, "special file")
	get(t, s, "compare?run=good&run=cut", 422, "damaged or truncated")
}

func TestNothingOutsideTheRunsIsServed(t *testing.T) {
	top := t.TempDir()
	rec := reporttest.Short(t, "outsider", 1, 1)
	dir := filepath.Join(top, "runs")
	outside := addRun(t, top, "outside", rec)
	inside := addRun(t, dir, "in", reporttest.Short(t, "go", 1, 1))
	must(t, os.CopyFS(filepath.Join(inside, "nodes"), fstest.MapFS{"broker.conf": {Data: []byte("secretKey=hush,a,b,c\n")}}))
	must(t, os.Remove(filepath.Join(inside, "send.hlog")))
	must(t, os.Symlink("nodes/broker.conf", filepath.Join(inside, "send.hlog")))
	must(t, os.Symlink("../outside", filepath.Join(dir, "link")))
	must(t, os.Mkdir(filepath.Join(dir, "file"), 0o755))
	must(t, os.Symlink(filepath.Join(outside, results.RunFile), filepath.Join(dir, "file", results.RunFile)))
	s := listen(t, dir)

	paths := map[string]int{
		"": 200, "run?id=in": 200, "report?id=in": 200, "in/nodes/broker.conf": 404, "in/run.json": 404, "../outside/run.json": 404,
	}
	for id, status := range map[string]int{
		"../outside": 404, outside: 404, "link": 422, "file": 422, "in/nodes": 404, "in/nodes/broker.conf": 422, "%00": 422,
	} {
		paths["run?id="+id] = status
		paths["report?id="+id] = status
		paths["compare?run=in&run="+id] = status
	}

	for path, status := range paths {
		if body := get(t, s, path, status); strings.Contains(body, "outsider") || strings.Contains(body, "hush") {
			t.Errorf("%s shows a file that it must not read", path)
		}
	}
}

func TestRequestsAreChecked(t *testing.T) {
	s := listen(t, t.TempDir())
	for host, want := range map[string]int{
		"localhost:1": 200, "[::1]:1": 200, "127.0.0.1": 200, "evil.test": 403, "localhost.evil.test": 403, "10.0.0.1": 403,
	} {
		if got := do(t, "GET", s.URL, "Host", host).StatusCode; got != want {
			t.Errorf("Host %s: status %d, want %d", host, got, want)
		}
	}

	if public := (&Server{host: "bench"}); !public.acceptsHost("10.0.0.1:1") || !public.acceptsHost("bench:1") ||
		public.acceptsHost("evil.test") {
		t.Error("a public server must accept its addresses and its name, and no other name")
	}

	for dest, want := range map[string]int{"document": 200, "image": 403} {
		if got := do(t, "GET", s.URL, "Sec-Fetch-Site", "cross-site", "Sec-Fetch-Dest", dest).StatusCode; got != want {
			t.Errorf("%s of another site: status %d, want %d", dest, got, want)
		}
	}

	resp := do(t, "POST", s.URL)
	if policy := resp.Header.Get("Content-Security-Policy"); resp.StatusCode != http.StatusMethodNotAllowed ||
		!strings.Contains(policy, "default-src 'none'") || strings.Contains(policy, "unsafe") {
		t.Errorf("POST: status %d, policy %s", resp.StatusCode, policy)
	}
}

func TestHostileNamesAreEscaped(t *testing.T) {
	dir := t.TempDir()
	id := `"><img src=x>`
	addRun(t, dir, id, reporttest.Hostile().Open(t, "hostile"))

	s := listen(t, dir)
	q := url.QueryEscape(id)
	for _, path := range []string{"?q=" + q + "&run=" + q, "run?id=" + q + "&hide=" + q + "&from=" + q} {
		body := strings.ReplaceAll(get(t, s, path, 200, "&lt;img"), `<script type="application/json"`, "")
		if strings.Contains(body, "<img") || strings.Contains(body, "<script") {
			t.Errorf("%s has unescaped markup", path)
		}
	}
}

func TestZoomAndHide(t *testing.T) {
	dir := t.TempDir()
	addRun(t, dir, "a", reporttest.Stalled().Open(t, "stalled"))
	s := listen(t, dir)

	percentiles := func(page string) string {
		return strings.Join(matches(`(?s)id="range".*?<tbody>(.*?)</tbody>`, page), "")
	}

	whole := get(t, s, "run?id=a", 200, "INVALID")
	zoomed := get(t, s, "run?id=a&from=3&to=6&hide=p50", 200, `data-series="p50" aria-pressed="false"`)
	if ranges := matches(`data-range="([^"]*)"`, zoomed); len(ranges) < 4 || !slices.Equal(slices.Compact(ranges), []string{"3 6"}) {
		t.Errorf("ranges of the plots: %q", ranges)
	}
	if got := percentiles(zoomed); got == "" || got == percentiles(whole) {
		t.Errorf("the percentiles are not those of the range: %s", got)
	}

	for _, query := range []string{"from=NaN&to=Inf", "from=9&to=2", "from=1e8", "from=-1e8&clock=wall&zone=1e8"} {
		get(t, s, "run?id=a&"+query, 200, `id="plot-rate"`)
	}

	if ranges := matches(`data-range="([^"]*)"`, get(t, s, "run?id=a&from=-5", 200)); ranges[0] != "32 37" {
		t.Errorf("the last 5 s are %s", ranges[0])
	}
}

func TestCompare(t *testing.T) {
	dir := t.TempDir()
	addRun(t, dir, "a", reporttest.Short(t, "go", 1, 1))
	addRun(t, dir, "b", reporttest.Short(t, "java", 2, 2))
	other := reporttest.Short(t, "java", 2, 2)
	other.Run.Workload.SHA256 = "other"
	addRun(t, dir, "other", other)
	s := listen(t, dir)
	get(t, s, "compare?run=b&run=a", 200, `href="/run?id=b"`, "<svg")
	get(t, s, "compare?run=a&run=a", 422, "from 2 to 40 runs")
	get(t, s, "compare?run=a&run=other", 422, "force=1")
	get(t, s, "compare?run=a&run=other&force=1", 200, "<svg")
}

// liveRun is a run that a test writes, one interval at a time.
type liveRun struct {
	*results.Writer
	run     results.Run
	seconds int64
}

func startRun(t testing.TB, dir string) *liveRun {
	r := &liveRun{
		run: results.Run{
			Started: reporttest.Epoch, Workload: results.Workload{Name: filepath.Base(dir)}, Phases: []results.Phase{
				{Name: "rush"}, {Name: "drain"},
			},
		},
	}

	var err error
	r.Writer, err = results.Create(dir, &r.run)
	must(t, err)
	t.Cleanup(func() { _ = r.Close() })
	return r
}

func (r *liveRun) add(t testing.TB, p results.Point) {
	h := results.NewHistogram()
	for range 2000 {
		must(t, h.RecordValue(int64(500+rand.ExpFloat64()*2000)))
	}

	r.seconds++
	op := results.OpPoint{Planned: 2000, Count: 2000}.WithSummary(results.LatencyOf(h))
	p.EndMillis = 1000 * r.seconds
	p.SpanMillis = 1000
	p.Phase = "rush"
	p.Ops = map[string]results.OpPoint{results.OpSend: op, results.OpReceive: op}
	p.Lag = map[string]int64{"orders": 4321}
	p.Nodes = map[string]results.NodePoint{"broker-a": {CPU: rand.Float64()}, "namesrv": {}, "generator": {CPU: 0.5}}
	must(t, r.Point(p))

	end := reporttest.Epoch.Add(time.Duration(r.seconds) * time.Second)
	for _, log := range []string{results.LogSend, results.LogSendService, results.LogReceive} {
		must(t, r.Interval(log, end.Add(-time.Second), end, h))
	}
}

func (r *liveRun) finish(t testing.TB) {
	r.run.Finished = reporttest.Epoch.Add(time.Minute)
	r.run.Verdict.Status = results.Valid
	must(t, r.Save(&r.run))
	must(t, r.Close())
}

func open(t testing.TB, s *Server, path string) *bufio.Reader {
	return bufio.NewReader(do(t, "GET", s.URL+path, "Accept", "text/event-stream").Body)
}

// await reads a stream up to the first event with all texts, and returns that.
func await(t testing.TB, stream *bufio.Reader, texts ...string) string {
	t.Helper()

	for event, last := "", ""; ; {
		line, err := stream.ReadString('\n')
		if err != nil {
			t.Fatalf("no event has %q: %v; the last was %.3000s", texts, err, last)
		}

		event += line
		if line != "\n" {
			continue
		}
		if !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(event, text) }) {
			return event
		}

		event, last = "", event
	}
}

// stuckBrowser never takes what is written to it.
type stuckBrowser struct {
	http.ResponseWriter
	writing chan struct{}
	gone    <-chan struct{}
}

func (b stuckBrowser) Write([]byte) (int, error) {
	close(b.writing)
	<-b.gone
	return 0, net.ErrClosed
}

func TestStuckBrowsersHoldUpNothing(t *testing.T) {
	dir := t.TempDir()
	s := listen(t, dir)
	run := startRun(t, filepath.Join(dir, "a"))
	s.Follow("a")

	for range maxStreams {
		b := stuckBrowser{httptest.NewRecorder(), make(chan struct{}), t.Context().Done()}
		req := httptest.NewRequest(http.MethodGet, s.URL+"run?id=a", nil)
		req.Header.Set("Accept", "text/event-stream")
		go s.serveRequest(b, req)
		<-b.writing
	}

	run.add(t, results.Point{})
	get(t, s, "run?id=a", 200, "2,000/s")
	if got := do(t, "GET", s.URL, "Accept", "text/event-stream").StatusCode; got != http.StatusServiceUnavailable {
		t.Errorf("one stream too many has status %d", got)
	}
}

// BenchmarkOpenPage reports the CPU time of the whole process, in percent of a core, while a run of some age is
// written in real time: without a page, and with one that shows every plot. Run it with -benchtime 20x.
func BenchmarkOpenPage(b *testing.B) {
	for _, age := range []time.Duration{time.Minute, time.Hour} {
		dir := b.TempDir()
		s := listen(b, dir)
		run := startRun(b, dir)
		s.Follow(".")

		for range age / time.Second {
			run.add(b, results.Point{})
		}

		for _, page := range []string{"closed", "open"} {
			b.Run(age.String()+"/"+page, func(b *testing.B) {
				if page == "open" {
					get(b, s, "run", 200, "<svg")
					stream := open(b, s, "run")
					await(b, stream, "<svg")
					go func() { _, _ = io.Copy(io.Discard, stream) }()
				}

				runtime.GC()
				began := processTime()

				for b.Loop() {
					run.add(b, results.Point{})
					time.Sleep(time.Second)
				}

				b.ReportMetric(100*float64(processTime()-began)/float64(b.Elapsed()), "%core")
			})
		}
	}
}

// BenchmarkList lists 3,000 runs that have been read before.
func BenchmarkList(b *testing.B) {
	dir := b.TempDir()
	rec := reporttest.Healthy().Open(b, "healthy")
	for i := range 3000 {
		must(b, os.Mkdir(filepath.Join(dir, fmt.Sprint(i)), 0o755))
		must(b, os.Link(filepath.Join(rec.Dir, results.RunFile), filepath.Join(dir, fmt.Sprint(i), results.RunFile)))
	}

	s := listen(b, dir)
	await(b, open(b, s, ""), "of 3000 runs")

	for b.Loop() {
		_, _ = io.Copy(io.Discard, do(b, "GET", s.URL+"?sort=p99").Body)
	}
}

func TestListShowsTheDamageThatAPageFound(t *testing.T) {
	dir := t.TempDir()
	good := reporttest.Short(t, "go", 1, 1)
	for _, name := range []string{results.TimelineFile, "send.hlog"} {
		file := filepath.Join(addRun(t, dir, "bad-"+name, good), name)
		body, err := os.ReadFile(file)
		must(t, err)
		must(t, os.WriteFile(file, slices.Insert(body, 1+bytes.LastIndexByte(body[:len(body)-1], '\n'), []byte("damage\n")...), 0o644))
	}

	s := listen(t, dir)
	get(t, s, "", 200, "2 of 2 runs")
	get(t, s, "run?id=bad-send.hlog", 200)
	get(t, s, "run?lang=zh&id=bad-"+results.TimelineFile, 200)
	get(t, s, "", 200, "of the timeline is unreadable", "send.hlog could not be read to its end")
}

func TestCapacitySearchHasOneRow(t *testing.T) {
	dir := t.TempDir()
	rec := reporttest.Short(t, "go", 1, 1)
	for _, id := range []string{"a", "search/01", "search/02"} {
		addRun(t, dir, id, rec)
	}

	search := reporttest.Capacity()
	search.Started = time.Time{} // the list begins with the latest
	must(t, search.Save(filepath.Join(dir, "search")))
	s := listen(t, dir)
	want := func(s *Server, path, rows string, texts ...string) {
		t.Helper()
		if got := listed(get(t, s, path, 200, texts...)); got != rows {
			t.Errorf("%q lists %q, want %q", path, got, rows)
		}
	}

	want(s, "", "a search", "Limit: 38,400/s", "/capacity?id=search", "/?search=search", "show its runs (2)")
	want(s, "?search=search", "search/02 search/01")
	want(listen(t, filepath.Join(dir, "search")), "", "02 01")
	get(t, s, "capacity?id=search", 200, "at 41,600/s, sends piled up")
	get(t, s, "capacity?id=../search", 404)
	startRun(t, filepath.Join(dir, "search", "03"))
	want(s, "?q=running", "search/03 search")
	must(t, os.Truncate(filepath.Join(dir, "search", results.CapacityFile), 10))
	get(t, s, "", 200, "Damaged", "show its runs (3)")
}

func TestLivePageBeginsWithThresholdsAndLedger(t *testing.T) {
	dir := t.TempDir()
	s := listen(t, dir)
	run := startRun(t, filepath.Join(dir, "a"))
	run.add(t, results.Point{Thresholds: []results.Threshold{{Expression: "duplicated == 0", Actual: i18n.Plain("17")}}})
	run.add(t, results.Point{Ledger: map[string]int64{"acked": 1234}})

	header, _, _ := strings.Cut(get(t, s, "run?id=a", 200), "</header>")
	for _, want := range []string{"✗ duplicated == 0", ">17<", "Acknowledged<", "1,234"} {
		if !strings.Contains(header, want) {
			t.Errorf("the header lacks %q: %s", want, header)
		}
	}
}
