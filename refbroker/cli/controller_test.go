package cli

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// controllerSettings are those of conf/controller/controller-standalone.conf, with an
// address that no other test has.
func controllerSettings(t *testing.T, more ...string) (settings []string, addr string) {
	if runtime.GOOS != "linux" {
		t.Skip("loopback addresses other than 127.0.0.1 need Linux")
	}
	host := fmt.Sprintf("127.%d.%d.%d", 1+rand.IntN(250), rand.IntN(250), 2+rand.IntN(250))
	return append([]string{
		"controllerDLegerGroup = group1", "controllerDLegerPeers = n0-" + host + ":9878", "controllerDLegerSelfId = n0",
		"bindAddress=" + host, "controllerStorePath=" + filepath.Join(t.TempDir(), "store"),
	}, more...), host + ":9878"
}

// awaitLeader waits until the controller at an address leads.
func awaitLeader(t *testing.T, addr string) {
	t.Helper()

	client := remoting.NewClient(remoting.ClientOptions{Log: slog.New(slog.DiscardHandler)})
	defer client.Close()

	var m protocol.GetMetaDataResponseHeader
	eventually.NoError(t, func() error {
		resp, err := client.Invoke(t.Context(), addr, &protocol.Command{Code: protocol.CodeControllerGetMetadataInfo})
		if err == nil {
			err = protocol.DecodeHeader(resp.Fields, &m)
		}
		if err == nil && !m.IsLeader {
			err = fmt.Errorf("the controller does not lead: %+v", m)
		}
		return err
	})

	if want := (protocol.GetMetaDataResponseHeader{Group: "group1", LeaderID: "n0", LeaderAddress: addr, IsLeader: true,
		Peers: "n0:" + addr + ";"}); m != want {
		t.Errorf("%+v, want %+v", m, want)
	}
}

func TestControllerNode(t *testing.T) {
	t.Parallel()

	settings, addr := controllerSettings(t)
	n := startNode(t, "controller", "-c", write(t, "controller.conf", settings...))
	if n.ready != "The Controller Server boot success. serializeType=JSON" {
		t.Errorf("says %q", n.ready)
	}

	awaitLeader(t, addr)
	if code := n.stop(); code != 0 {
		t.Errorf("exit code %d: %s", code, n.stderr)
	}
}

// A name server with enableControllerInNamesrv=true is a controller too.
func TestControllerInNameServer(t *testing.T) {
	t.Parallel()
	settings, addr := controllerSettings(t, "enableControllerInNamesrv = true")
	n := startNode(t, "namesrv", "-c", namesrvConf(t, settings...))
	awaitLeader(t, addr)
	if code := n.stop(); code != 0 {
		t.Errorf("exit code %d: %s", code, n.stderr)
	}
}

func TestControllerStartErrors(t *testing.T) {
	t.Parallel()

	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { busy.Close() })

	file := write(t, "file")
	for _, tc := range []struct {
		name     string
		settings []string // besides those that work
		want     []string
	}{
		{"no id", []string{"controllerDLegerSelfId="}, []string{"controllerDLegerSelfId", "such as"}},
		{"an id that is not listed", []string{"controllerDLegerSelfId=n4"}, []string{`"n4"`, "controllerDLegerPeers lacks"}},
		{"busy port", []string{fmt.Sprintf("controllerDLegerPeers=n0-%s", busy.Addr())},
			[]string{busy.Addr().String(), "in use", "controllerDLegerPeers"}},
		{"a file for a directory", []string{"controllerStorePath=" + file}, []string{file, "controllerStorePath"}},
		{"a directory below a file", []string{"controllerStorePath=" + file + "/x"}, []string{file, "controllerStorePath"}},
	} {
		for _, role := range []string{"controller", "namesrv"} {
			t.Run(tc.name+", "+role, func(t *testing.T) {
				t.Parallel()

				settings, _ := controllerSettings(t,
					append([]string{"bindAddress=127.0.0.1", "controllerDLegerPeers=n0-127.0.0.1:0"}, tc.settings...)...)
				conf := write(t, "c.conf", settings...)
				if role == "namesrv" {
					conf = namesrvConf(t, append(settings, "enableControllerInNamesrv=true")...)
				}

				var stdout, stderr bytes.Buffer
				ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
				defer cancel()

				if code := Run(ctx, []string{role, "-c", conf}, &stdout, &stderr); code != 2 || ctx.Err() != nil {
					t.Errorf("exit code %d, %v", code, ctx.Err())
				}

				said := strings.Split(strings.TrimSpace(stderr.String()), "\n")
				for _, want := range tc.want {
					if last := said[len(said)-1]; !strings.Contains(last, want) {
						t.Errorf("says %q, lacks %q", last, want)
					}
				}
			})
		}
	}
}
