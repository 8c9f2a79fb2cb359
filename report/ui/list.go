package ui

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/report"
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/internal/timeline"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Limits of the list.
const (
	pageRows = 100
	maxDepth = 4 // levels of directories: series, workload, variant and run
	// maxRead is how many new runs one update reads, last names first. The next one continues at once.
	maxRead = 250
)

type entryKey struct {
	id   string
	lang locale.Language
}

// entry is a run's row in the list.
type entry struct {
	ID    string
	Style results.Status
	Cells []doc.Cell // by the order of columns
	Notes []string   // below the cells

	IsSearch bool // the row stands for all runs of a capacity search
	Steps    int  // the number of those runs

	search  string // ID of the capacity search of which the run is a step, if any
	stamp   stamp
	running bool
	text    string // that the filter searches, in lower case
}

// columns are the values of the query's sort. The first textColumns are sorted as text.
var columns = []string{"verdict", "workload", "target", "result", "started", "duration", "rate", "p99"}

// The indexes of columns.
const (
	columnVerdict = iota
	columnWorkload
	columnTarget
	columnResult
	columnStarted
	columnDuration
	columnRate
	columnP99

	textColumns = columnStarted
)

// runList is the content of the list.
type runList struct {
	Head                    []heading
	Rows                    []*entry
	Ticked                  map[string]bool
	Total, Matching, Unread int
	Search                  string // ID of the capacity search whose steps are listed; empty for the whole directory
	More                    string // the value of the query's rows that shows more of them, if there are any
}

type heading struct {
	Label, Sort string
	Order       string // as aria-sort
	Text        bool
}

func (s *Server) listPage(q *request) (*page, error) {
	p := &page{Title: q.Lang.Sprintf("Runs"), Live: true}
	if q.brief {
		return p, nil
	}

	list := runList{Ticked: map[string]bool{}, Search: q.Get("search")}
	for _, id := range q.Values["run"] {
		list.Ticked[id] = true
	}

	all, unread, err := s.scanRuns(q.Lang)
	all = slices.DeleteFunc(all, func(e *entry) bool { // a step in progress stays in view, as the way to its live page
		return e.search != list.Search && (!e.running || list.Search != "")
	})

	list.Total = len(all)
	list.Unread = unread
	words := strings.Fields(strings.ToLower(q.Get("q")))
	all = slices.DeleteFunc(all, func(e *entry) bool {
		return !list.Ticked[e.ID] && slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(e.text, w) })
	})

	list.Head = sortEntries(q, all)
	rows, _ := strconv.Atoi(q.Get("rows")) // 0 if it is not a number
	rows = min(max(rows, pageRows), 100*pageRows)
	for i, e := range all {
		if i < rows || list.Ticked[e.ID] {
			list.Rows = append(list.Rows, e)
		}
	}

	list.Matching = len(all)
	if len(all) > rows {
		list.More = strconv.Itoa(2 * rows)
	}

	p.template = "list"
	p.Content = list
	p.loading = unread > 0
	return p, err
}

// sortEntries sorts by the query's column, descending if a minus precedes it, and returns the table's headings.
func sortEntries(q *request, all []*entry) (head []heading) {
	name, down := strings.CutPrefix(q.Get("sort"), "-")
	if !slices.Contains(columns, name) {
		name, down = "started", true
	}

	by := slices.Index(columns, name)
	slices.SortStableFunc(all, func(a, b *entry) int {
		if down {
			a, b = b, a
		}
		return cmp.Or(cmp.Compare(a.Cells[by].SortKey(), b.Cells[by].SortKey()), strings.Compare(a.Cells[by].Text, b.Cells[by].Text))
	})

	for i, label := range q.Lang.Headings("Verdict", "Workload", "Cluster", "Result", "Started", "Duration",
		"Acknowledged rate", "p99 send latency") {
		h := heading{Label: label, Sort: columns[i], Text: i < textColumns}
		if i == by {
			h.Order = map[bool]string{false: "ascending", true: "descending"}[down]
		}
		if (i == by && !down) || (i != by && !h.Text) {
			h.Sort = "-" + h.Sort
		}
		head = append(head, h)
	}

	return head
}

// scanRuns returns the runs in the directory, and the number of those that it had no time to read. It reads only runs
// that have changed, and follows no links.
func (s *Server) scanRuns(l locale.Language) (all []*entry, unread int, err error) {
	root, err := os.OpenRoot(s.opt.Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, 0, nil
	} else if err != nil {
		return nil, 0, err
	}
	defer root.Close()

	scan := dirScan{server: s, root: root, lang: l, old: s.entries}
	s.entries = maps.Clone(scan.old) // those of the other language stay
	maps.DeleteFunc(s.entries, func(k entryKey, _ *entry) bool { return k.lang == l })

	scan.walk(".", "", 0)
	return scan.found, scan.unread, nil
}

// dirScan is one pass over the directory of runs. It stores what it finds in the server's entries.
type dirScan struct {
	server *Server
	root   *os.Root
	lang   locale.Language
	old    map[entryKey]*entry // of the pass before

	found        []*entry
	read, unread int // runs
}

// walk finds the runs in and below the directory id. search is the capacity search that contains it, if any.
func (d *dirScan) walk(id, search string, depth int) {
	stamp := stampOf(d.root, id)
	if stamp != noRun {
		d.addRun(id, search, stamp)
		return
	}

	children, err := fs.ReadDir(d.root.FS(), id)
	isSearch := depth > 0 && slices.ContainsFunc(children, isCapacityFile)
	if isSearch {
		search = id
	}

	before := len(d.found)
	for _, child := range slices.Backward(children) {
		if child.IsDir() && depth < maxDepth {
			d.walk(path.Join(id, child.Name()), search, depth+1)
		}
	}

	if isSearch {
		d.addEntry(id, d.server.searchEntry(d.lang, d.root, id, d.old[entryKey{id, d.lang}], d.found[before:]))
	}
	if err != nil { // an unreadable directory is listed like a damaged run, with the reason
		d.addRun(id, search, stamp)
	}
}

// addRun adds the entry of a run, and reads the run only if it is new or has changed.
func (d *dirScan) addRun(id, search string, stamp stamp) {
	e := d.old[entryKey{id, d.lang}]
	switch {
	case e == nil && d.read >= maxRead:
		d.unread++
		return
	case e == nil || e.stamp != stamp || e.running:
		e = d.server.newEntry(d.lang, id, stamp)
		d.read++
	}

	e.search = search
	d.addEntry(id, e)
}

func (d *dirScan) addEntry(id string, e *entry) {
	d.found = append(d.found, e)
	d.server.entries[entryKey{id, d.lang}] = e
}

func (s *Server) newEntry(l locale.Language, id string, stamp stamp) *entry {
	files := s.filesOf(id)
	e := &entry{
		ID:      files.id,
		stamp:   stamp,
		running: results.IsRunning(files),
		Style:   doc.StatusWarning,
		Cells:   make([]doc.Cell, len(columns)),
		Notes:   make([]string, len(columns)),
	}

	if run, err := results.ReadRun(files, files.id); err != nil {
		e.describeDamage(l, err)
	} else {
		e.describeRun(l, &run)
		if !e.running {
			e.Notes[columnResult] = strings.TrimSpace(l.Paragraph(s.findDamage(l, id, &run), e.Notes[columnResult]))
		}
	}

	e.text = strings.ToLower(fmt.Sprint(e.Cells, e.Notes))
	return e
}

func (e *entry) describeDamage(l locale.Language, err error) {
	e.Cells[columnVerdict] = doc.Plain(l.Sprintf("Damaged"))
	e.Cells[columnWorkload] = doc.Plain(locale.Clean(e.ID))
	e.Notes[columnResult] = errorText(l, err)
	e.Cells[columnStarted] = timeCell(time.Unix(0, max(e.stamp[0].modified, e.stamp[1].modified)))
}

// findDamage returns the first problem of a run's timeline and logs, or "". Reading them all would make the list slow,
// so only their ends are checked, unless the run's page has found a problem.
func (s *Server) findDamage(l locale.Language, id string, run *results.Run) string {
	if name := tornFile(s.filesOf(id), run); name != "" && !run.Finished.IsZero() {
		return l.Sprintf("%s is missing or truncated.", locale.Clean(name))
	}
	if !s.damaged[id] {
		return ""
	}

	rec, err := s.readFinishedRun(id)
	if err != nil {
		return errorText(l, err)
	}
	if problems := timeline.Read(l, rec).Problems; len(problems) > 0 {
		return locale.OneLine(problems[0])
	}

	return ""
}

func (e *entry) describeRun(l locale.Language, run *results.Run) {
	verdict := report.VerdictOf(run, l)
	e.Style = verdict.Style
	e.Cells[columnVerdict] = doc.Plain(string(verdict.Result))
	e.Cells[columnStarted] = timeCell(run.Started)
	e.Cells[columnWorkload] = doc.Plain(cmp.Or(locale.Clean(run.Workload.Name), locale.None))
	e.Notes[columnWorkload] = locale.Clean(e.ID)
	e.Cells[columnTarget] = doc.Plain(present.ClusterName(l, run))
	e.Notes[columnTarget] = locale.Clean(run.DriverLabel() + " " + run.Workload.Set.String())
	if e.running {
		e.Style, e.Cells[columnVerdict] = doc.StatusNeutral, doc.Plain(l.Sprintf("Running"))
		return
	}

	if verdict.Result.IsRepeatable() {
		e.Notes[columnResult] = l.Message(run.Verdict.Cause())
	} else if verdict.Style != results.Valid || run.Verdict.SendsOnly {
		e.Notes[columnResult] = verdict.Sentence
	}

	if warning := present.BriefWarning(l, run); warning != "" {
		e.Notes[columnResult] = strings.TrimSpace(l.Paragraph(e.Notes[columnResult], "⚠ "+warning))
	}

	if run.Finished.IsZero() {
		return
	}

	lead := report.Conclusions(&results.Record{Run: *run}, l)[0].Headlines[0]
	took := run.Finished.Sub(run.Started)
	e.Cells[columnResult] = doc.Plain(lead.Label + ": " + lead.Value)
	e.Cells[columnDuration] = doc.Number(locale.LongDuration(took), took.Seconds())
	if _, send := present.BusiestPhase(run); send != nil {
		e.Cells[columnRate] = doc.Rate(send.Rate)
		e.Cells[columnP99] = present.Latency(l, send.Name, &send.Latency, "p99")
	}
}

func timeCell(t time.Time) doc.Cell {
	return doc.Number(t.UTC().Format("2006-01-02 15:04:05 UTC"), float64(t.UnixMilli()))
}
