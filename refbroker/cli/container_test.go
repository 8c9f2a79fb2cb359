package cli

import (
	"context"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// A container starts with one broker, adds a second one, and removes the first.
func TestContainer(t *testing.T) {
	t.Parallel()
	ns := startNode(t, "namesrv", "-c", namesrvConf(t))
	c := startNodeUntil(t, "Broker [broker-a-0] boot success.", "container", "-n", ns.addr(),
		"-c", write(t, "container.conf", "listenPort=0", "bindAddress=127.0.0.1",
			"brokerConfigPaths="+brokerConf(t, "haListenPort=10912")))
	at := regexp.MustCompile(`container started" address=(\S+)`).FindStringSubmatch(c.stderr.String())
	if at == nil {
		t.Fatalf("where does it listen? %s", c.stderr)
	}
	client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	defer client.Close()
	invoke := func(addr string, code protocol.RequestCode, want protocol.ResponseCode, fields ...protocol.Field) string {
		t.Helper()

		resp, err := client.Invoke(context.Background(), addr, &protocol.Command{Code: code, Fields: fields})
		if err != nil {
			t.Fatal(err)
		}
		if resp.Status != want {
			t.Errorf("request %d: code %d %s, want %d", code, resp.Status, resp.Remark, want)
		}

		return resp.Remark + string(resp.Body)
	}

	second := protocol.Field{Key: "configPath", Value: brokerConf(t, "brokerName=broker-b")}
	invoke(at[1], protocol.CodeAddBroker, protocol.RespSuccess, second)
	if no := invoke(at[1], protocol.CodeAddBroker, protocol.RespSystemError, second); !strings.Contains(no, "already been added") {
		t.Errorf("added twice: %s", no)
	}
	if no := invoke(at[1], protocol.CodeAddBroker, protocol.RespSystemError,
		protocol.Field{Key: "configPath", Value: "/none/b.conf"}); !strings.Contains(no, "/none/b.conf does not exist") {
		t.Errorf("a file that is missing: %s", no)
	}
	if lines := invoke(at[1], protocol.CodeGetBrokerConfig, protocol.RespSuccess); !strings.Contains(lines,
		"namesrvAddr="+ns.addr()) {
		t.Errorf("settings: %s", lines)
	}

	first := protocol.Fields{
		{Key: "brokerClusterName", Value: "DefaultCluster"}, {Key: "brokerName", Value: "broker-a"}, {Key: "brokerId", Value: "0"},
	}
	invoke(at[1], protocol.CodeRemoveBroker, protocol.RespSuccess, first...)
	invoke(at[1], protocol.CodeRemoveBroker, protocol.RespBrokerNotExist, first...)
	// The name server applies an unregistration after it has responded.
	eventually.True(t, "broker-a leaves the cluster", func() bool {
		info := invoke(ns.addr(), protocol.CodeGetBrokerClusterInfo, protocol.RespSuccess)
		if !strings.Contains(info, "broker-b") {
			t.Fatalf("the cluster is %s", info)
		}
		return !strings.Contains(info, "broker-a")
	})

	if code := c.stop(); code != 0 {
		t.Errorf("exit code %d: %s", code, c.stderr)
	}
	ns.stop()
}

// The brokers of a container know its masters, where slaves store what they deliver for a lost master.
func TestMastersOfContainer(t *testing.T) {
	t.Parallel()

	cfg := defaultContainerConfig()
	cfg.NamesrvAddr = ""
	cfg.BindAddress = "127.0.0.1"
	cfg.ListenPort = 0
	c, err := startContainer(t.Context(), cfg, nil, "", slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	for _, conf := range []string{brokerConf(t), brokerConf(t, "brokerName=broker-b", "brokerId=1", "brokerRole=SLAVE")} {
		if _, err := c.add(conf); err != nil {
			t.Fatal(err)
		}
	}

	want := c.brokers[brokerIdentity{"DefaultCluster", "broker-a", 0}].Addr()
	if got := c.masters(); len(got) != 1 || got[0] != want {
		t.Errorf("the masters are %v, want %s", got, want)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if got := c.masters(); len(got) != 0 {
		t.Errorf("after the end the masters are %v", got)
	}
}

func TestContainerStartErrors(t *testing.T) {
	t.Parallel()

	own := write(t, "container.conf", "listenPort=0", "bindAddress=127.0.0.1")
	same := brokerConf(t)
	for name, files := range map[string]string{
		"does not exist":     same + ":/none/b.conf",
		"already been added": same + ":" + same,
	} {
		var out, errs log
		if code := Run(context.Background(), []string{"container", "-c", own, "-b", files}, &out, &errs); code != 2 ||
			!strings.Contains(errs.String(), name) {
			t.Errorf("%s: exit code %d, %s", name, code, errs.String())
		}
	}
}

// A container with credentials lets strangers only read its settings.
func TestContainerNeedsCredentials(t *testing.T) {
	t.Parallel()

	c := startNode(t, "container", "-c", write(t, "container.conf", "listenPort=0", "bindAddress=127.0.0.1",
		`innerClientAuthenticationCredentials={"accessKey":"node","secretKey":"node-secret"}`))
	addr := regexp.MustCompile(`container started" address=(\S+)`).FindStringSubmatch(c.stderr.String())[1]
	node := &protocol.Credentials{AccessKey: "node", SecretKey: "node-secret", Bound: true}
	for _, sender := range []*protocol.Credentials{nil, node} {
		client := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute, Credentials: sender})
		defer client.Close()

		for _, code := range []protocol.RequestCode{
			protocol.CodeAddBroker, protocol.CodeRemoveBroker, protocol.CodeUpdateBrokerConfig, protocol.CodeGetBrokerConfig,
		} {
			resp, err := client.Invoke(t.Context(), addr, &protocol.Command{Code: code})
			if err != nil {
				t.Fatal(err)
			}
			rejected := sender == nil && code != protocol.CodeGetBrokerConfig
			if (resp.Status == protocol.RespNoPermission) != rejected || strings.Contains(string(resp.Body), "node-secret") {
				t.Errorf("%v, signed: %t: %v %s", code, sender != nil, resp.Err(), resp.Body)
			}
		}
	}

	c.stop()
}
