package gate

import (
	"encoding/xml"
	"fmt"
	"io"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/results/stats"
)

// The elements of a JUnit file as Jenkins, GitLab and others read it. There is no
// standard; this is what https://github.com/jenkinsci/xunit-plugin (junit-10.xsd)
// allows.
type (
	junitSuites struct {
		XMLName  xml.Name     `xml:"testsuites"`
		Name     string       `xml:"name,attr"`
		Tests    int          `xml:"tests,attr"`
		Failures int          `xml:"failures,attr"`
		Errors   int          `xml:"errors,attr"`
		Suites   []junitSuite `xml:"testsuite"`
	}
	junitSuite struct {
		Name      string      `xml:"name,attr"`
		Tests     int         `xml:"tests,attr"`
		Failures  int         `xml:"failures,attr"`
		Errors    int         `xml:"errors,attr"`
		Skipped   int         `xml:"skipped,attr"`
		Time      string      `xml:"time,attr"` // seconds
		Timestamp string      `xml:"timestamp,attr"`
		Cases     []junitCase `xml:"testcase"`
	}
	junitCase struct {
		Class   string        `xml:"classname,attr"`
		Name    string        `xml:"name,attr"`
		Time    string        `xml:"time,attr"`
		Skipped *junitOutcome `xml:"skipped,omitempty"`
		Error   *junitOutcome `xml:"error,omitempty"`
		Failure *junitOutcome `xml:"failure,omitempty"`
		Output  string        `xml:"system-out,omitempty"`
	}
	junitOutcome struct {
		Message string `xml:"message,attr"`
		Type    string `xml:"type,attr,omitempty"`
		Text    string `xml:",chardata"`
	}
)

// JUnit writes the decision as JUnit XML, with one suite for the thresholds and one for the metrics. A reason
// why the runs could not be judged is an error. So is a threshold that a valid run could not prove, and an
// inconclusive metric if that keeps the comparison from passing.
func (g *Gate) JUnit(w io.Writer) error {
	class := locale.Clean(g.now.Workload.Name) + "." + locale.Clean(g.now.Target.Profile)
	all := junitSuites{Name: "rmqbench gate"}

	var took time.Duration
	var started time.Time
	for i, r := range g.recs {
		took += r.Run.Finished.Sub(r.Run.Started)
		if i == 0 {
			started = r.Run.Started
		}
	}

	add := func(name string, cases []junitCase) {
		if len(cases) == 0 {
			return
		}

		s := junitSuite{
			Name:      name,
			Tests:     len(cases),
			Cases:     cases,
			Time:      fmt.Sprintf("%.3f", took.Seconds()),
			Timestamp: started.UTC().Format("2006-01-02T15:04:05"),
		}

		for i := range cases {
			c := &cases[i]
			c.Class = class
			c.Time = "0"
			s.Failures += countOutcome(c.Failure)
			s.Errors += countOutcome(c.Error)
			s.Skipped += countOutcome(c.Skipped)
		}

		all.Tests += s.Tests
		all.Failures += s.Failures
		all.Errors += s.Errors
		all.Suites = append(all.Suites, s)
	}

	add("runs", g.blockerCases())
	add("thresholds", g.thresholdCases())
	add("baseline", g.metricCases())
	if len(all.Suites) == 0 { // a workload without thresholds, and no baseline
		add("runs", []junitCase{{Name: "can be judged"}})
	}

	body, err := xml.MarshalIndent(all, "", "  ")
	if err == nil {
		_, err = fmt.Fprintf(w, "%s%s\n", xml.Header, body)
	}
	if err != nil {
		return i18n.Errorf("write the JUnit file: %w", err)
	}

	return nil
}

func countOutcome(o *junitOutcome) int {
	if o == nil {
		return 0
	}
	return 1
}

func (g *Gate) blockerCases() (cases []junitCase) {
	for i, r := range g.blockers {
		cases = append(cases, junitCase{Name: fmt.Sprintf("can be judged (%d)", i+1),
			Error: &junitOutcome{Message: locale.English.Message(r), Type: "refused"}})
	}
	return cases
}

func (g *Gate) thresholdCases() (cases []junitCase) {
	for _, t := range g.thresholds {
		c := junitCase{Name: locale.Clean(t.Expression)}
		if t.Default {
			c.Name += " (default)"
		}

		switch message := describeThreshold(locale.English, t); t.Result() {
		case results.ResultFail:
			sendErrors := strings.Join(locale.English.Sentences(t.Worst.ExplainSendErrors()), " ")
			c.Failure = &junitOutcome{Message: message, Type: "threshold", Text: sendErrors}
		case results.ResultInconclusive:
			c.Error = &junitOutcome{Message: message, Type: "inconclusive"}
		case results.ResultInvalid: // the suite of the runs has the error
			c.Skipped = &junitOutcome{Message: message}
		}

		cases = append(cases, c)
	}

	return cases
}

func (g *Gate) metricCases() (cases []junitCase) {
	for _, m := range g.metrics {
		c := junitCase{Name: locale.Clean(m.Name)}
		values := m.formatValues()
		open := &junitOutcome{
			Message: "inconclusive: a regression of " + locale.Percent(g.minEffect(m)) + " cannot be ruled out",
			Text:    values,
		}
		switch {
		case m.effect.Result == stats.Worse:
			c.Failure = &junitOutcome{Message: m.describeChange(locale.English), Type: "regression", Text: values}
		case g.isInconclusive(m) && g.isTooNoisy():
			c.Error = open
			open.Type = "inconclusive"
		case g.isInconclusive(m):
			c.Skipped = open
		case m.effect.Result == stats.TooFew:
			c.Skipped = &junitOutcome{Message: "too few runs"}
		default:
			c.Output = values
		}

		cases = append(cases, c)
	}

	return cases
}

func (m *metric) formatValues() string {
	text := func(v float64) string {
		return present.Median(locale.English, metricDefinition(&m.BaselineMetric), []float64{v}).Text
	}
	return "before: " + strings.Join(present.Map(m.Numbers(), text), ", ") + "\nnow: " + strings.Join(present.Map(m.now, text), ", ")
}

// maxAnnotations is how many of a kind GitHub shows for a step.
const maxAnnotations = 10

// Annotations returns the commands that make GitHub show each problem beside the
// change, one a line. There are none if the gate passed. See "Workflow commands for
// GitHub Actions" in its documentation.
func (g *Gate) Annotations() string {
	level := "error"
	title := "Regression of " + g.now.Workload.Name
	switch g.Result {
	case results.ResultInvalid, results.ResultIncomplete:
		title = g.now.Workload.Name + " was not judged"
	case results.ResultInconclusive:
		level = "warning"
		title = g.now.Workload.Name + " is inconclusive"
	}

	problems := g.describeProblems(locale.English)
	if more := len(problems) - maxAnnotations + 1; more > 1 {
		problems = append(problems[:maxAnnotations-1:maxAnnotations-1], fmt.Sprintf("and %d more, see the summary of this job", more))
	}

	var b strings.Builder
	for _, p := range problems {
		fmt.Fprintf(&b, "::%s title=%s::%s\n", level, escapeProperty(title), escapeCommand(p))
	}

	return b.String()
}

// GitHub undoes these (actions/toolkit, packages/core/src/command.ts).
var (
	escapeCommand  = strings.NewReplacer("%", "%25", "\r", "%0D", "\n", "%0A").Replace
	escapeProperty = strings.NewReplacer("%", "%25", "\r", "%0D", "\n", "%0A", ":", "%3A", ",", "%2C").Replace
)
