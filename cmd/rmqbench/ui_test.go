package main

import (
	"net"
	"regexp"
	"strings"
	"testing"
)

// pageOpener calls open with the first URL that is written to it, before the command goes on.
type pageOpener struct{ open func(url string) }

func (p *pageOpener) Write(b []byte) (int, error) {
	if url := regexp.MustCompile(`http://\S+`).Find(b); url != nil && p.open != nil {
		p.open(string(url))
		p.open = nil
	}
	return len(b), nil
}

func TestUIUsageErrors(t *testing.T) {
	t.Parallel()

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()

	for args, want := range map[string]string{
		"ui nowhere":                              "nowhere is not a directory",
		"run smoke --ui :8080":                    "--ui=:8080",
		"ui --listen 8080":                        "want HOST:PORT",
		"run smoke --ui=" + taken.Addr().String(): "choose another address",
	} {
		if _, stderr, code := execute(t, strings.Fields(args)...); code != exitUsage || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit code %d: %s", args, code, stderr)
		}
	}
}
