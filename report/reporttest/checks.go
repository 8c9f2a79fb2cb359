// Package reporttest has synthetic runs, golden files and HTML checks for the tests of reports and verdicts. A
// test binary that opens runs must call Main from its TestMain.
package reporttest

import (
	"bytes"
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// Contrast returns the WCAG 2 contrast ratio of two colours.
func Contrast(t *testing.T, a, b string) float64 {
	t.Helper()
	x := luminance(t, a)
	y := luminance(t, b)
	return (max(x, y) + 0.05) / (min(x, y) + 0.05)
}

func luminance(t *testing.T, hex string) float64 {
	t.Helper()

	if len(hex) != 7 {
		t.Fatalf("no colour: %q", hex)
	}

	var sum float64
	for i, weight := range []float64{0.2126, 0.7152, 0.0722} {
		n, err := strconv.ParseUint(hex[1+2*i:3+2*i], 16, 8)
		if err != nil {
			t.Fatal(err)
		}

		c := float64(n) / 255
		if c <= 0.04045 {
			c /= 12.92
		} else {
			c = math.Pow((c+0.055)/1.055, 2.4)
		}

		sum += weight * c
	}

	return sum
}

// CheckPage checks that a page is well-formed, self-contained and accessible, and returns its text.
func CheckPage(t *testing.T, name string, b []byte) string {
	t.Helper()

	body := strings.TrimPrefix(string(b), "<!DOCTYPE html>\n")
	text, ids := WellFormed(t, name, []byte(body))
	for id, n := range ids {
		if n > 1 {
			t.Errorf("%s: id %q %d times", name, id, n)
		}
	}

	for _, ref := range regexp.MustCompile(`aria-labelledby="([^"]*)"|href="#([^"]*)"`).FindAllStringSubmatch(body, -1) {
		for _, id := range strings.Fields(ref[1] + ref[2]) {
			if ids[id] != 1 {
				t.Errorf("%s: refers to id %q, which is not there", name, id)
			}
		}
	}

	if cell := regexp.MustCompile(`data-sort="1\.79[^>]*>[−+≥▲▼ ]*\d[^<]*`).FindString(body); cell != "" {
		t.Errorf("%s: a numeric cell does not carry its number: %s", name, cell)
	}

	for _, want := range []string{`<html lang="en">`, `name="viewport"`, "prefers-color-scheme:dark", "@media print"} {
		if !strings.Contains(body, want) {
			t.Errorf("%s: no %s", name, want)
		}
	}

	return text
}

// FirstScreen returns the text of a page's header, without the commands and overrides that the user wrote.
func FirstScreen(t *testing.T, page []byte) string {
	t.Helper()

	header := regexp.MustCompile(`(?s)<header.*</header>`).Find(page)
	header = regexp.MustCompile(`(?s)<code.*?</code>|<script.*?</script>`).ReplaceAll(header, nil)
	text, _ := WellFormed(t, "the header", header)
	return text
}

// internalName matches identifiers in camelCase, and the word that only `capacity --target` may use.
var internalName = regexp.MustCompile(`\b[a-z]{2,}[A-Z][A-Za-z]+\b|\b[Tt]argets?\b`)

// CheckPlainWords checks that a text has no internal names. allowed are those that the user wrote, or that RocketMQ defines.
func CheckPlainWords(t *testing.T, name, text string, allowed ...string) {
	t.Helper()

	for _, word := range internalName.FindAllString(text, -1) {
		if !slices.Contains(allowed, word) {
			t.Errorf("%s has the internal name %q:\n%s", name, word, text)
		}
	}
}

// WellFormed checks that b is XML which refers to nothing outside itself and
// runs nothing, and returns its text and its ids.
func WellFormed(t *testing.T, name string, b []byte) (string, map[string]int) {
	t.Helper()

	var text strings.Builder
	ids := map[string]int{}
	dec := xml.NewDecoder(bytes.NewReader(bytes.ReplaceAll(b, []byte("<wbr/>"), nil))) // it does not split a word
	for {
		tok, err := dec.Token()
		if errors.Is(err, io.EOF) {
			return text.String(), ids
		}
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		switch v := tok.(type) {
		case xml.CharData:
			text.Write(v)
			text.WriteByte('\n')
			if bytes.Contains(v, []byte("url(")) || bytes.Contains(v, []byte("@import")) {
				t.Errorf("%s: a style sheet refers to something outside", name)
			}
		case xml.StartElement:
			checkInside(t, name, v)
			for _, a := range v.Attr {
				if a.Name.Local == "id" {
					ids[a.Value]++
				}
			}
		}
	}
}

// checkInside rejects elements and attributes that load or run something.
func checkInside(t *testing.T, name string, el xml.StartElement) {
	t.Helper()

	switch el.Name.Local {
	case "script": // the page's own script or data; neither may have a source
		for _, a := range el.Attr {
			if a.Name.Local != "id" && (a.Name.Local != "type" || a.Value != "application/json") {
				t.Errorf("%s: a script with %s=%q", name, a.Name.Local, a.Value)
			}
		}
	case "iframe", "object", "embed", "link", "img", "image", "use", "foreignObject", "base", "form":
		t.Errorf("%s: element %s", name, el.Name.Local)
	}

	for _, a := range el.Attr {
		switch k := strings.ToLower(a.Name.Local); {
		case k == "xmlns":
		case strings.HasPrefix(k, "on"), k == "src", k == "srcset", k == "action", k == "data",
			k == "href" && !strings.HasPrefix(a.Value, "#"),
			k == "http-equiv" && a.Value != "Content-Security-Policy", strings.Contains(a.Value, "url("), strings.Contains(a.Value, "://"):
			t.Errorf("%s: attribute %s=%q of %s", name, k, a.Value, el.Name.Local)
		}
	}
}

// Update is the flag that rewrites golden files instead of comparing with them.
var Update = flag.Bool("update", false, "rewrite the golden texts in testdata")

// Golden compares got with a file in testdata, or rewrites the file with -update.
func Golden(t *testing.T, name, got string) {
	t.Helper()

	path := filepath.Join("testdata", name)
	if *Update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(string(want), got); d != "" {
		t.Errorf("%s (-want +got), go test -update rewrites it:\n%s", path, d)
	}
}
