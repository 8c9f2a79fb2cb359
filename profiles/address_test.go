package profiles

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/profiles/target"
)

func TestParseNameServers(t *testing.T) {
	t.Parallel()

	const addressServer = "an address server"
	for value, want := range map[string]string{
		"a:9876; b:9876;":                      "a:9876 b:9876",
		"http://a:9876":                        "a:9876",
		" HTTPS://a:9876/ ":                    "a:9876",
		"http://a:1;b:2":                       "a:1 b:2",
		"http://a:1;http://b:2":                "a:1 b:2",
		"http://a:1/;https://b:2/,c:3":         "a:1 b:2 c:3",
		"http://a;https://[::1]":               "a:80 [::1]:443",
		"http://[fd00::1]:9876;[::1]:1":        "[fd00::1]:9876 [::1]:1",
		"http://a:8080/rocketmq/nsaddr":        addressServer,
		"https://u:p,w@a/nsaddr-unit?a=1;b=2,": addressServer,
		"http://a/nsaddr;b:2":                  "give it alone",
		"http://u:pw@a:9876":                   "cannot have a user",
		"http://a:9876?x=1":                    "cannot have a user",
		"tcp://a:9876":                         `"tcp://a:9876" is not an address`,
		"http://a:0":                           `"http://a:0" is not an address`,
		"a:9876/nsaddr":                        "is not an address",
		"http://":                              "is not an address",
		"fd00::1:9876":                         "in brackets",
	} {
		addresses, url, err := ParseNameServers(value)
		got := strings.Join(addresses, " ")
		if url == value {
			got = addressServer
		}

		isExpectedError := err != nil && strings.Contains(err.Error(), want)
		if got != want && !isExpectedError {
			t.Errorf("%q: got %q and the error %v, want %q", value, got, err, want)
		}
	}
}

func TestAddressesInFiles(t *testing.T) {
	t.Parallel()

	const instance = "MQ_INST_123_Ab.mq.example:80"
	for keys, want := range map[string]string{
		"namesrv: 'http://a:1;b:2'":                         "[a:1 b:2] [] ",
		"namesrv: ['http://a:1/', 'b:2;c:3']":               "[a:1 b:2 c:3] [] ",
		"namesrv: ['http://a/nsaddr']":                      "[] [] http://a/nsaddr",
		"endpoint: ['https://p:8081']":                      "[] [p:8081] ",
		"namesrv: ['http://a/nsaddr', 'b:2']":               "give it alone",
		"endpoint: ['http://a/nsaddr']":                     "is not an address",
		"namesrv: 'http://" + instance + "'":                "[" + instance + "] [] MQ_INST_123_Ab",
		"namesrv: '" + instance + "'\nnamespace: elsewhere": "[" + instance + "] [] elsewhere",
	} {
		file := filepath.Join(t.TempDir(), "p.yaml")
		if err := os.WriteFile(file, []byte("name: p\nkind: external\n"+keys), 0o600); err != nil {
			t.Fatal(err)
		}

		p, err := Load(file)
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v", keys, err)
			}
			continue
		}
		if got := fmt.Sprintf("%v %v %s", p.NameServers, p.Endpoints, p.AddressServer+p.Namespace); got != want {
			t.Errorf("%s: got %q, want %q", keys, got, want)
		}
	}
}

func TestLocate(t *testing.T) {
	t.Parallel()

	const marker = "Zq7marker"
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, password, _ := r.BasicAuth()
		switch {
		case password != marker || r.FormValue("token") != marker:
			w.WriteHeader(http.StatusForbidden)
		case r.URL.Path == "/list":
			fmt.Fprint(w, "a:1;http://b:2\r\nnot read")
		case r.URL.Path == "/page":
			fmt.Fprintf(w, "<html>%s</html>", marker)
		case r.URL.Path == "/broken":
			w.WriteHeader(http.StatusBadGateway)
		case r.URL.Path != "/empty":
			http.NotFound(w, r)
		}
	}))
	defer server.Close()

	locate := func(path string) (*Profile, error) {
		url := fmt.Sprintf("http://me:%s@%s%s?token=%s", marker, server.Listener.Addr(), path, marker)
		return (&Profile{AddressServer: url}).Locate(t.Context())
	}

	if p, err := locate("/list"); err != nil || fmt.Sprint(p.NameServers) != "[a:1 b:2]" {
		t.Errorf("got %+v, %v", p, err)
	}

	for path, want := range map[string]string{
		"/page": "lists no name servers", "/empty": "lists no name servers", "/other": "status 404", "/broken": "status 502",
	} {
		_, err := locate(path)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, marker) {
			t.Errorf("%s: %v", path, err)
		}
		if errors.Is(err, target.ErrUsage) == (path == "/broken") {
			t.Errorf("%s: the error has the wrong class: %v", path, err)
		}
	}
}
