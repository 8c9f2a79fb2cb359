package rocketmq

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
	"rmqbench/refbroker/protocol"
)

// frozenController is a transport on which only the node "leader" responds.
type frozenController struct{ err error } // why the request to the other node ended

func (f *frozenController) Invoke(ctx context.Context, address string, _ *protocol.Command) (*protocol.Command, error) {
	if address == "leader" {
		return &protocol.Command{Fields: protocol.Fields{{Key: "isLeader", Value: "true"}}}, nil
	}
	<-ctx.Done()
	f.err = ctx.Err()
	return nil, f.err
}

// Once the leader has responded, a frozen controller delays nothing.
func TestFrozenController(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		transport := new(frozenController)
		v := &inspector{Endpoints: target.Endpoints{Controllers: []string{"frozen", "leader"}}, transport: transport}
		if got := v.findLeader(t.Context()); got != "leader" || !errors.Is(transport.err, context.Canceled) {
			t.Errorf("the leader is %q; the request to the other one ended with %v", got, transport.err)
		}
	})
}

// TestAddSuperUser: brokers with authentication get the run's user, unless they have other
// users.
func TestAddSuperUser(t *testing.T) {
	t.Parallel()

	user := target.Access{AccessKey: "bench", SecretKey: `hu"sh`}
	open := map[string]string{"flushDiskType": "SYNC_FLUSH"}
	addSuperUser(open, user)
	if len(open) != 1 {
		t.Errorf("a broker that lets everybody in was told %v", open)
	}

	conf := map[string]string{"authenticationEnabled": "true", "innerClientAuthenticationCredentials": "{}"}
	addSuperUser(conf, target.Access{})
	if len(conf) != 2 {
		t.Errorf("without a user: %v", conf)
	}

	addSuperUser(conf, user)

	if d := cmp.Diff(map[string]string{
		"authenticationEnabled": "true", "innerClientAuthenticationCredentials": "{}",
		"initAuthenticationUser":         `{"password":"hu\"sh","username":"bench"}`,
		"authenticationMetadataProvider": localAuthentication, "authorizationMetadataProvider": localAuthorization,
	}, conf); d != "" {
		t.Error(d)
	}
}

// Go nodes get the brokers' credentials, and admit unauthenticated nodes only if a broker is Java's.
func TestAddNodeCredentials(t *testing.T) {
	t.Parallel()

	for second, allow := range map[target.Kind]string{target.Go: "", target.Java: "true"} {
		a := &adapter{spec: &target.Spec{
			Kind: target.Go, Settings: map[string]string{"authenticationEnabled": "true"}, Access: target.Access{
				AccessKey: "bench", SecretKey: "hush",
			},
			Nodes: []target.NodeSpec{
				{Role: target.RoleNameServer}, {Role: target.RoleController}, {Role: target.RoleBroker}, {Role: target.RoleBroker,
					Kind: second},
			},
		}}

		for node := range 3 {
			conf := a.nodeConfig(node, make([]target.Placement, 4))
			if conf["innerClientAuthenticationCredentials"] != `{"accessKey":"bench","secretKey":"hush"}` ||
				conf["allowUnauthenticatedNodes"] != allow {
				t.Errorf("with a %s broker, node %d has %v", second, node, conf)
			}
		}
	}
}

func TestJavaCommand(t *testing.T) {
	t.Parallel()

	tests := []struct {
		major int
		want  string
	}{
		{8, "-XX:ActiveProcessorCount=1 -Xfoo -cp cp org.apache.rocketmq.broker.BrokerStartup -n 127.0.0.1:1 -c b.conf"},
		{17, "--add-opens=java.base/java.lang=ALL-UNNAMED -XX:ActiveProcessorCount=1 -Xfoo -cp cp"},
	}

	spec := &target.Spec{
		Kind: target.Java, MaxProcs: 1, Java: target.JavaSettings{Heap: "2g", Options: []string{"-Xfoo"}},
		Nodes: []target.NodeSpec{{Role: target.RoleNameServer, Heap: "512m"}, {Role: target.RoleBroker}},
	}
	placements := []target.Placement{{Port: 1, ConfigFile: "n.conf"}, {Dir: "/d", ConfigFile: "b.conf"}}
	for _, tt := range tests {
		l := &launcher{
			adapter: &adapter{spec: spec}, java: &javadist.Distribution{Java: "java", Major: tt.major, Home: "/h", Classpath: "cp"},
		}
		broker := l.Configure(1, placements)
		if got := strings.Join(broker.Argv, " "); !strings.HasPrefix(got, "java -Duser.home=/d -Xms2g -Xmx2g -server ") ||
			!strings.Contains(got, tt.want) || broker.Env[0] != "ROCKETMQ_HOME=/h" {
			t.Errorf("Java %d: %v %s", tt.major, broker.Env, got)
		}

		got := strings.Join(l.Configure(0, placements).Argv, " ")
		if !strings.Contains(got, "-Xmx512m") || !strings.HasSuffix(got, "NamesrvStartup -c n.conf") {
			t.Errorf("name server: %s", got)
		}
	}
}

func TestProperties(t *testing.T) {
	t.Parallel()
	got := string(formatProperties(map[string]string{"b": `C:\x`, "a": "1\n2", "c": " s"}))
	if want := "a=1\\n2\nb=C:\\\\x\nc=\\ s\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestPropertiesAreASCII(t *testing.T) {
	t.Parallel()
	if got, want := string(formatProperties(map[string]string{"regionId": "é杭😀"})),
		`regionId=\u00e9\u676d\ud83d\ude00`+"\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
