package runner

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/setting"
	"rmqbench/internal/setting/settingtest"
	"rmqbench/refbroker/cli"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
)

// withoutJars makes the test independent of the jars on this machine.
func withoutJars(t *testing.T) {
	t.Helper()
	t.Setenv("ROCKETMQ_HOME", "")
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	t.Setenv("HOME", t.TempDir())
}

func TestStartedVersionLacksFeature(t *testing.T) {
	withoutJars(t)

	for _, tt := range []struct{ workload, profile, set, want string }{
		{"delay.yaml", "java4-master-slave", "java.heap=1g",
			"4.9.7 has no timer messages; use version 5.0.0 or later, or use a delay level"},
		{"pop.yaml", "java-single", "java.version=4.9.7", "has no pop consumers"},
		{"smoke.yaml", "java-controller", "java.version=4.9.7",
			"has no controllers; use version 5.0.0 or later, or use the profile java-dledger"},
		{"smoke.yaml", "java-proxy-local", "java.version=4.9.7", "has no proxies"},
		{"smoke.yaml", "java4-acl", "broker.authenticationEnabled=true", "has no ACL 2.0"},
		{"smoke.yaml", "java4-acl", "java.version=5.3.3", "has no ACL 1.0 (aclEnable); use a version before 5.3.3"},
		{"smoke.yaml", "java4-acl", "java.version=5.3.2", ""},
		{"pop.yaml", "java-dledger", "java.version=5.10.0", ""},
	} {
		_, err := Prepare(Options{
			Workload: tt.workload, Profile: tt.profile, Driver: "wire", Set: settingtest.Flags(tt.set), NodeSchema: cli.Schema{},
		})
		if (tt.want == "" && err != nil) || (tt.want != "" && (!errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), tt.want))) {
			t.Errorf("%s on %s with %s: %v, want %q", tt.workload, tt.profile, tt.set, err, tt.want)
		}
	}
}

// rejectingNode returns the address of a node that denies one request, in a response with a version number.
func rejectingNode(t *testing.T, version int32) string {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })

	go func() {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		var size uint32
		var request protocol.Command
		_ = binary.Read(conn, binary.BigEndian, &size)
		frame, _ := io.ReadAll(io.LimitReader(conn, int64(size)))
		_ = protocol.DecodeCommand(frame, &request)
		header := fmt.Sprintf(`{"code":16,"flag":1,"language":"JAVA","opaque":%d,"version":%d}`, request.Opaque, version)
		_ = binary.Write(conn, binary.BigEndian, []int32{int32(4 + len(header)), int32(len(header))})
		_, _ = io.WriteString(conn, header)
		_, _ = io.Copy(io.Discard, conn)
	}()
	return l.Addr().String()
}

func TestExternalVersions(t *testing.T) {
	t.Parallel()

	j, err := Prepare(Options{
		Workload: "pop.yaml", Profile: "external", Driver: "wire", Set: settingtest.Flags("namesrv=127.0.0.1:1", "provision=false"),
	})
	if err != nil {
		t.Fatal(err)
	}

	r := &run{Job: j, log: slog.New(slog.DiscardHandler)}
	client := wire.NewInspector(j.access)
	defer client.Close()

	for number, want := range map[int32]string{
		0: "", 407: "4.9.7", 477: "5.3.2", 513: "5.5.0", 532: "5.6.0-SNAPSHOT", 615: "6.0.1",
	} {
		nodes := []results.Node{{Name: "b", Role: "broker", Address: rejectingNode(t, number)}}
		r.queryNodes(t.Context(), client, nodes)
		err := r.checkVersions(nodes)
		if nodes[0].Version != want || errors.Is(err, ErrUsage) != (want == "4.9.7") {
			t.Errorf("version number %d: %q, %v; want %q", number, nodes[0].Version, err, want)
		}
	}
}

func TestJavaSettingsInComparison(t *testing.T) {
	withoutJars(t)
	base := Options{Workload: "smoke.yaml", Set: settingtest.Flags("java.heap=512m"), NodeSchema: cli.Schema{}}

	m := Matrix{
		Profiles: []string{"go-single", "java-single", "mixed-controller"}, Drivers: []string{"wire"},
		Vary: setting.ParseAll(setting.VaryFlag,
			"java.version=5.3.3,5.5.0",
		),
	}

	jobs, err := m.Prepare(base)
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, j := range jobs {
		got = append(got, strings.Join(append([]string{j.Profile.Name}, j.Options.Set.Strings()...), " "))
	}

	want := []string{
		"go-single", "java-single java.heap=512m java.version=5.3.3", "java-single java.heap=512m java.version=5.5.0",
		"mixed-controller java.version=5.3.3", "mixed-controller java.version=5.5.0",
	}
	if !slices.Equal(got, want) {
		t.Errorf("variants %q", got)
	}

	m.Profiles = []string{"go-single", "go-controller"}
	m.Vary = nil
	if _, err := m.Prepare(base); !errors.Is(err, ErrUsage) ||
		!strings.Contains(err.Error(), "applies only to profiles with Java nodes") {
		t.Errorf("without a Java profile: %v", err)
	}
}
