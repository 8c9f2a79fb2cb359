package namesrv

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

func TestQueryDataVersion(t *testing.T) {
	t.Parallel()

	g := start(t, nil)
	g.mustRegister(brokerA)

	for _, tc := range []struct {
		b       broker
		body    string
		changed string
		want    string
	}{
		{brokerA, `{"counter":1,"stateVersion":0,"timestamp":1}`, "false", `{"counter":1,"stateVersion":0,"timestamp":1}`},
		{brokerA, `{"counter":2,"stateVersion":0,"timestamp":1}`, "true", `{"counter":1,"stateVersion":0,"timestamp":1}`},
		{brokerB, `{"counter":1,"stateVersion":0,"timestamp":1}`, "true", ""},
	} {
		resp := g.call(protocol.CodeQueryDataVersion, tc.body, tc.b.fields()...)
		if changed, _ := resp.Fields.Get("changed"); changed != tc.changed || string(resp.Body) != tc.want {
			t.Errorf("%s %s: changed %s, %s", tc.b.name, tc.body, changed, resp.Body)
		}
	}
}

func TestKV(t *testing.T) {
	t.Parallel()

	cfg := testConfig(t)
	g := startConfig(t, cfg)
	put := func(fields ...string) *protocol.Command { return g.call(protocol.CodePutKVConfig, "", fields...) }
	if resp := put("namespace=N", "key=k", "value=v"); resp.Status != 0 {
		t.Fatalf("%d %s", resp.Status, resp.Remark)
	}

	put("namespace=N", "key=k", "value=w")
	put("namespace=N", "key=l", "value=x")
	if resp := put("namespace=N", "value=x"); resp.Status != 1 || resp.Remark != "namespace or key is null" {
		t.Errorf("without a key: %d %s", resp.Status, resp.Remark)
	}
	if v, _ := g.call(protocol.CodeGetKVConfig, "", "namespace=N", "key=k").Fields.Get("value"); v != "w" {
		t.Errorf("value %s", v)
	}

	for _, fields := range [][]string{{"namespace=N", "key=none"}, {"namespace=M", "key=k"}} {
		if resp := g.call(protocol.CodeGetKVConfig, "", fields...); resp.Status != protocol.RespQueryNotFound {
			t.Errorf("%v: %d %s", fields, resp.Status, resp.Remark)
		}
	}

	g.body(`{"table":{"k":"w","l":"x"}}`, protocol.CodeGetKVListByNamespace, "namespace=N")
	if resp := g.call(protocol.CodeGetKVListByNamespace, "", "namespace=M"); resp.Status != protocol.RespQueryNotFound {
		t.Errorf("unknown namespace: %d", resp.Status)
	}

	for _, fields := range [][]string{{"namespace=N", "key=l"}, {"namespace=M", "key=l"}} {
		if resp := g.call(protocol.CodeDeleteKVConfig, "", fields...); resp.Status != 0 {
			t.Errorf("delete %v: %d", fields, resp.Status)
		}
	}

	if data, _ := os.ReadFile(cfg.KVConfigPath); string(data) != `{"configTable":{"N":{"k":"w"}}}` {
		t.Errorf("file %s", data)
	}

	again := startConfig(t, cfg)
	again.body(`{"table":{"k":"w"}}`, protocol.CodeGetKVListByNamespace, "namespace=N")
}

// TestKVFileKeepsModeAndLink: another user's name server may have to read it, and it may be a link.
func TestKVFileKeepsModeAndLink(t *testing.T) {
	t.Parallel()

	for name, file := range map[string]string{"new": "", "link": "mounted.json"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			cfg := testConfig(t)
			is := cfg.KVConfigPath
			if file != "" {
				is = filepath.Join(t.TempDir(), file)
				if err := errors.Join(os.WriteFile(is, []byte(`{"configTable":{}}`), 0o644), os.Symlink(is, cfg.KVConfigPath)); err != nil {
					t.Fatal(err)
				}
			}

			startConfig(t, cfg).call(protocol.CodePutKVConfig, "", "namespace=N", "key=k", "value=v")
			info, err := os.Lstat(is)
			if err != nil || info.Mode() != 0o644 {
				t.Errorf("the file is %v, %v", info, err)
			}
			if text, _ := os.ReadFile(is); string(text) != `{"configTable":{"N":{"k":"v"}}}` {
				t.Errorf("it has %s", text)
			}
		})
	}
}

func TestMalformedKVFile(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	if err := os.WriteFile(cfg.KVConfigPath, []byte("listenPort=1"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := New(cfg, slog.New(slog.DiscardHandler)).Start(); err == nil || !strings.Contains(err.Error(), cfg.KVConfigPath) {
		t.Errorf("started: %v", err)
	}
}

func TestOrderTopics(t *testing.T) {
	t.Parallel()

	g := start(t, nil)
	g.mustRegister(brokerA)
	if resp := g.register(brokerA); resp.Body != nil {
		t.Errorf("registration returned %s though there are no ordered topics", resp.Body)
	}

	g.call(protocol.CodePutKVConfig, "", "namespace=ORDER_TOPIC_CONFIG", "key=T", "value=a:4")
	if resp := g.register(brokerA); string(resp.Body) != `{"table":{"T":"a:4"}}` {
		t.Errorf("registration returned %s", resp.Body)
	}

	ordered := func() bool {
		return strings.Contains(string(g.call(protocol.CodeGetRouteInfoByTopic, "", "topic=T").Body), `"orderTopicConf":"a:4"`)
	}
	if ordered() {
		t.Error("route is ordered though orderMessageEnable=false")
	}

	g.call(protocol.CodeUpdateNamesrvConfig, "orderMessageEnable=true\nreturnOrderTopicConfigToBroker=false")
	if !ordered() {
		t.Error("route is not ordered though orderMessageEnable=true")
	}
	if resp := g.register(brokerA); resp.Body != nil {
		t.Errorf("registration returned %s though it should not", resp.Body)
	}
}

func TestConfig(t *testing.T) {
	t.Parallel()

	cfg := testConfig(t)
	cfg.File, _ = conf.Parse("f", []byte("strange=1"))
	g := startConfig(t, cfg)
	lines := string(g.call(protocol.CodeGetNamesrvConfig, "").Body)
	for _, want := range []string{
		"strange=1\n", "bindAddress=127.0.0.1\n", "kvConfigPath=" + cfg.KVConfigPath + "\n", "enableTopicList=true\n",
	} {
		if !strings.Contains(lines, want) {
			t.Errorf("lacks %q:\n%s", want, lines)
		}
	}

	for body, code := range map[string]protocol.ResponseCode{
		"": 0, "enableTopicList=false": 0, "unknown=1": 29, "unknown=1\nenableTopicList=true": 29, "listenPort=1": 29,
		"scanNotActiveBrokerInterval=x": 29,
		"kvConfigPath=/x":               16, "enableTopicList=true\nconfigStorePath=/x": 16, "rocketmqHome=/": 16,
		"configBlackList=": 16,
		`a=\u12`:           1,
	} {
		if resp := g.call(protocol.CodeUpdateNamesrvConfig, body); resp.Status != code {
			t.Errorf("%q: %d %s, want %d", body, resp.Status, resp.Remark, code)
		}
	}

	lines = string(g.call(protocol.CodeGetNamesrvConfig, "").Body)
	if !strings.Contains(lines, "enableTopicList=false\n") || strings.Contains(lines, "unknown") {
		t.Errorf("after the updates:\n%s", lines)
	}
	if saved, _ := os.ReadFile(cfg.ConfigStorePath); string(saved) != lines {
		t.Errorf("saved:\n%s", saved)
	}
}

func TestUnknownCode(t *testing.T) {
	t.Parallel()
	g := start(t, nil)
	if resp := g.call(4711, ""); resp.Status != protocol.RespRequestCodeNotSupported ||
		resp.Remark != " request type 4711 not supported" {
		t.Errorf("%d %q", resp.Status, resp.Remark)
	}
}

func TestClusterTest(t *testing.T) {
	t.Parallel()

	other := start(t, nil)
	other.mustRegister(brokerA)

	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/rocketmq/nsaddr-center" {
			http.NotFound(w, r)
			return
		}
		fmt.Fprintf(w, "127.0.0.1:1;%s\nmore", other.ns.Addr())
	}))
	t.Cleanup(web.Close)

	g := start(t, func(c *Config) {
		c.ClusterTest, c.AddressServerDomain = true, web.Listener.Addr().String()
	})

	eventually.True(t, "U is where the other environment says", func() bool { return g.perms("U") == "a:6" })
	if got := g.perms("none"); got != "code 17" {
		t.Errorf("none is %s", got)
	}
	if resp := g.register(brokerB); resp.Status != protocol.RespTopicNotExist {
		t.Errorf("register returned %d: it is taken for a route lookup", resp.Status)
	}
}

func TestBusyPort(t *testing.T) {
	t.Parallel()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	cfg := testConfig(t)
	cfg.ListenPort = l.Addr().(*net.TCPAddr).Port
	n := New(cfg, slog.New(slog.DiscardHandler))
	if err := n.Start(); err == nil || !strings.Contains(err.Error(), l.Addr().String()) {
		t.Errorf("started: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}
