package filter

import (
	"bytes"
	"context"
	"encoding/base64"
	"os/exec"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles/profilestest"
)

// oracle runs testdata/oracle/FilterOracle.java on lines.
func oracle(t *testing.T, lines []string) []string {
	t.Helper()

	dist := profilestest.JavaDistribution(t)
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, dist.Java, "-Xmx256m", "-XX:TieredStopAtLevel=1", "-Duser.home="+t.TempDir(),
		"-cp", dist.Classpath, "testdata/oracle/FilterOracle.java")
	var out, logs bytes.Buffer
	cmd.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	cmd.Stdout = &out
	cmd.Stderr = &logs
	if err := cmd.Run(); err != nil {
		t.Fatalf("oracle: %v\n%s", err, logs.String())
	}

	return strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
}

func encoded(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// queries are input lines for the oracle, and the check of its output.
type queries struct {
	name  string
	lines []string
	count int // of output lines
	check func(t *testing.T, outputs []string)
}

// expressionQueries evaluates each expression on every property string.
func expressionQueries(name string, properties, expressions []string, check func(*testing.T, []evalResult)) queries {
	q := queries{name: name, lines: []string{"reset"}, count: len(expressions)}
	for _, p := range properties {
		q.lines = append(q.lines, "props "+encoded(p))
	}

	for _, e := range expressions {
		q.lines = append(q.lines, "expr "+encoded(e))
	}

	q.check = func(t *testing.T, lines []string) {
		var outputs []evalResult
		for _, line := range lines {
			outputs = append(outputs, javaResult(t, line))
		}
		check(t, outputs)
	}
	return q
}

func javaResult(t *testing.T, line string) evalResult {
	t.Helper()

	what, rest, _ := strings.Cut(line, " ")
	if what == "ok" {
		return evalResult{results: rest}
	}

	message, err := base64.StdEncoding.DecodeString(rest)
	if err != nil || what != "error" {
		t.Fatalf("oracle says %q", line)
	}
	return evalResult{err: string(message)}
}

// runQueries runs all queries in one Java process.
func runQueries(t *testing.T, all ...queries) {
	t.Helper()

	var lines []string
	total := 0
	for _, q := range all {
		lines = append(lines, q.lines...)
		total += q.count
	}

	outputs := oracle(t, lines)
	if len(outputs) != total {
		t.Fatalf("%d answers to %d questions", len(outputs), total)
	}

	for _, q := range all {
		t.Run(q.name, func(t *testing.T) { q.check(t, outputs[:q.count]) })
		outputs = outputs[q.count:]
	}
}

// evalResult is the outcome of an expression.
type evalResult struct {
	results string // a letter for each property string, see FilterOracle.java
	err     string // instead of results: why it was rejected
}

// ourResult is the result of this package.
func ourResult(properties []string, expression string) evalResult {
	f, err := Compile(expression)
	if err != nil {
		return evalResult{err: err.Error()}
	}

	var results []byte
	for _, p := range properties {
		results = append(results, "FTNE"[f.evaluate(p)])
	}

	return evalResult{results: string(results)}
}
