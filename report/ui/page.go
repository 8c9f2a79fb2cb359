package ui

import (
	"crypto/sha256"
	_ "embed" // for the page's files
	"encoding/base64"
	"errors"
	"html/template"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report"
	"rmqbench/report/compare"
	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

var (
	//go:embed ui.tmpl
	markup string
	//go:embed ui.css
	styleSheet string
	//go:embed ui.js
	script string
)

// securityPolicy allows the inline scripts and style sheets of the reports and of this package, and nothing else.
var securityPolicy = sync.OnceValue(func() string {
	hash := func(text string) string {
		sum := sha256.Sum256([]byte(text))
		return " 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
	}
	return "default-src 'none'; connect-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'" +
		"; script-src" + hash(script) + hash(string(doc.Script())) + "; style-src" + hash(styleSheet) + hash(string(doc.StyleSheet()))
})

// templates adds this package's templates to those of the reports.
var templates = sync.OnceValue(func() map[locale.Language]*template.Template {
	all := map[locale.Language]*template.Template{}
	for _, l := range []locale.Language{locale.English, locale.Chinese} {
		all[l] = template.Must(doc.Templates(l).Funcs(template.FuncMap{
			"seconds": func(millis int64) float64 { return float64(millis) / 1000 },
			"styles":  func() []template.CSS { return []template.CSS{doc.StyleSheet(), template.CSS(styleSheet)} },
			"scripts": func() []template.JS { return []template.JS{template.JS(script), doc.Script()} },
		}).Parse(markup))
	}

	return all
})

// request is the state of a page, and what a stream of its updates needs.
type request struct {
	url.Values
	Path string
	Lang locale.Language
	Dir  string // Options.Dir

	update bool   // only the content of the page is wanted
	brief  bool   // and of that, only what is cheap
	shown  string // ID of the run in the previous update
	ended  bool   // it had ended by then
}

func (s *Server) newRequest(u *url.URL) *request {
	q := &request{Values: u.Query(), Path: u.Path, Lang: locale.English, Dir: locale.Clean(s.opt.Dir)}
	for _, name := range []string{string(s.opt.Lang), q.Get("lang")} {
		if l, err := locale.ParseLanguage(name); err == nil {
			q.Lang = l
		}
	}
	return q
}

// Link returns the URL of another page in the same language. pairs are names and values of its query.
func (q *request) Link(path string, pairs ...string) string {
	return withQuery(path, url.Values{"lang": q.Values["lang"]}, pairs)
}

// With returns the URL of this page with some of its state replaced.
func (q *request) With(pairs ...string) string { return withQuery(q.Path, maps.Clone(q.Values), pairs) }

func withQuery(path string, query url.Values, pairs []string) string {
	for pair := range slices.Chunk(pairs, 2) {
		query.Set(pair[0], pair[1])
	}
	return (&url.URL{Path: path, RawQuery: query.Encode()}).String()
}

// builder returns the page for a request. The caller has the server's turn.
type builder func(*request) (*page, error)

// page is what the templates are given, and then the result.
type page struct {
	*request
	Title   string
	Live    bool // it can still change
	Content any

	template string // of the content; none if html is set already, or there is nothing new
	loading  bool   // the next update is due at once
	status   int
	html     string
	cost     time.Duration // CPU time
}

// Body returns the rendered content.
func (p *page) Body() template.HTML { return template.HTML(p.html) }

// renderPage builds and renders a page, or one that shows why that failed.
func (q *request) renderPage(build builder) *page {
	p, err := build(q)
	if err == nil {
		err = p.executeTemplates(q)
	}
	if err != nil {
		p = &page{
			Title:    q.Lang.Sprintf("This cannot be shown"),
			template: "problem",
			status:   http.StatusUnprocessableEntity,
			Content:  problem{errorText(q.Lang, err), errors.Is(err, compare.ErrNotComparable)},
		}
		if errors.Is(err, fs.ErrNotExist) {
			p.status = http.StatusNotFound
		}

		_ = p.executeTemplates(q) // this template cannot fail
	}

	return p
}

func errorText(l locale.Language, err error) string {
	return locale.OneLine(l.Text(i18n.MessageOf(err)))
}

type problem struct {
	Text     string
	CanForce bool
}

func (p *page) executeTemplates(q *request) (err error) {
	p.request = q
	if p.template == "" {
		return nil
	}
	if p.html, err = p.renderTemplate(p.template); err == nil && !q.update {
		p.html, err = p.renderTemplate("shell")
	}
	return err
}

func (p *page) renderTemplate(name string) (string, error) {
	var b strings.Builder
	err := templates()[p.Lang].ExecuteTemplate(&b, name, p)
	return b.String(), err
}

// staticPage returns a report's own page, with the bar of the other pages on top.
func staticPage(q *request, write func(io.Writer) error) (*page, error) {
	var b strings.Builder
	p := &page{request: q}
	bar, err := p.renderTemplate("static")
	err = errors.Join(err, write(&b))
	p.html = strings.Replace(b.String(), "<body>", "<body>"+bar, 1)
	return p, err
}

func (s *Server) reportPage(q *request) (*page, error) {
	rec, err := s.readFinishedRun(q.Get("id"))
	if err != nil {
		return nil, err
	}
	return staticPage(q, func(w io.Writer) error { return report.HTML(w, rec, q.Lang) })
}

// maxCompared bounds the work of one comparison.
const maxCompared = 40

// comparePage compares the ticked runs. The earliest is the base, as in `rmqbench compare DIR`.
func (s *Server) comparePage(q *request) (*page, error) {
	ids := slices.Compact(slices.Sorted(slices.Values(q.Values["run"])))
	if len(ids) < 2 || len(ids) > maxCompared {
		return nil, i18n.Errorf("tick from 2 to %d runs to compare them", maxCompared)
	}

	var recs []*results.Record
	for _, id := range ids {
		rec, err := s.readFinishedRun(id)
		if err != nil {
			return nil, err
		}
		recs = append(recs, rec)
	}

	slices.SortStableFunc(recs, func(a, b *results.Record) int { return a.Run.Started.Compare(b.Run.Started) })
	c, err := compare.New(recs, compare.Options{
		Lang:  q.Lang,
		Force: q.Has("force"),
		Link:  func(dir string) string { return q.Link("/run", "id", dir) },
	})
	if err != nil {
		return nil, err
	}

	return staticPage(q, c.HTML)
}
