package proc

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

// An error quotes as the cause at most maxCauses lines, of maxCauseLength characters. That leaves room for two long paths
// before the root cause and its remedy.
const maxCauses, maxCauseLength = 3, 1000

// failure matches a line with which a JVM, RocketMQ, refbroker, Go's runtime or RabbitMQ reports an error.
var failure = regexp.MustCompile(`\w(Exception|Error)\b|\bERROR\b|^(Error|Caused by|refbroker|panic|fatal error):|` +
	`\[error\] <[\d.]+> +(- |You)|^Error during startup|^Kernel pid terminated`)

// knownCauses are the failures that need the same remedy whatever the node.
var knownCauses = []struct {
	line   *regexp.Regexp
	advice i18n.Message
}{
	{regexp.MustCompile(`(?i)address already in use`),
		i18n.Sprintf("another process has its port: stop that process, or choose another port")},
	{regexp.MustCompile(`Too small .*heap|GC triggered before VM init|OutOfMemoryError: Java heap`),
		i18n.Sprintf("its heap is too small: raise it, for example with %s java.heap=1g", option.Set)},
	{regexp.MustCompile(`insufficient memory|Could not reserve enough`),
		i18n.Sprintf("this machine has too little memory for its heap: lower java.heap")},
	{regexp.MustCompile(`^(Unrecognized|Improperly specified|Invalid) .*(option|size)`),
		i18n.Sprintf("Java rejects an option: correct java.options of the profile")},
}

// addCause keeps the first lines that report a failure, since later ones mostly follow from them, and the latest.
func (l *Log) addCause(line string) {
	isCause := failure.MatchString(line)
	for _, known := range knownCauses {
		isCause = isCause || known.line.MatchString(line)
	}

	if isCause && utf8.RuneCountInString(line) > maxCauseLength { // an XML parser lists every element that it expected
		line = string([]rune(line)[:maxCauseLength]) + "…"
	}
	if isCause && !slices.Contains(l.causes, line) {
		l.causes = append(l.causes[:min(len(l.causes), maxCauses-1)], line)
	}
}

// Cause returns the first line of a program's output that reports a failure, or else its last lines.
func Cause(output string) string {
	for line := range strings.Lines(output) {
		if failure.MatchString(line) {
			return strings.TrimSpace(line)
		}
	}
	return LastLines(output, TailLines)
}

// Excerpt returns the cause of a failure, or else the last lines, and the path of the file, for an error message.
func (l *Log) Excerpt() i18n.Message {
	l.mu.Lock()
	causes := strings.Join(l.causes, "\n    ")
	l.mu.Unlock()

	cause := i18n.Sprintf("the cause (all output is in %s):\n    %s", l.file.Name(), causes)
	for _, known := range knownCauses {
		if slices.ContainsFunc(strings.Split(causes, "\n    "), known.line.MatchString) {
			return i18n.Sprintf("%s; %s", known.advice, cause)
		}
	}

	switch last := l.Tail(); {
	case causes != "":
		return cause
	case len(last) > 0:
		return i18n.Sprintf("its last lines (all in %s):\n    %s", l.file.Name(), strings.Join(last, "\n    "))
	}

	return i18n.Sprintf("it printed nothing")
}
