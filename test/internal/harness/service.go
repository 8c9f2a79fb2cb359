package harness

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
)

// TrialService is the service in test/service/testdata, on one of Apache's Java clients.
type TrialService struct{ mainClass, artifact, version string }

// The trial service for each protocol.
var (
	RemotingService = TrialService{"RemotingService", "rocketmq-client", javadist.DefaultVersion}
	GRPCService     = TrialService{"GrpcService", "rocketmq-client-java", "5.2.0"}
)

// TrialServiceStarted is what the service writes to standard error when its consumer runs.
const TrialServiceStarted = "the service has started"

// Command prepares one instance, for the address of a name server or a proxy. The options are
// those of the JVM, such as -Dthreads=10.
func (s TrialService) Command(t testing.TB, address string, options ...string) *exec.Cmd {
	t.Helper()

	const minJava = 11
	product := javadist.Product{
		Name: s.artifact, Version: s.version, MinJava: minJava,
		Artifacts: []string{"org.apache.rocketmq:" + s.artifact + ":" + s.version},
	}
	client, err := product.Fetch(t.Context(), func(i18n.Message) {})
	Must(t, err)
	jdk, err := javadist.FindJDK(t.Context(), minJava)
	Must(t, err)

	jars, _ := filepath.Glob(filepath.Join(client.Home, "lib", "*.jar"))
	sources := os.DirFS(repository("test/service/testdata"))
	classes, err := jdk.Compile(t.Context(), jars, sources, "Handler.java", s.mainClass+".java")
	Must(t, err)

	return exec.Command(jdk.Java, slices.Concat(QuickJVM, options, []string{
		"-XX:+UseSerialGC", "-Xmx256m", "-Duser.home=" + t.TempDir(),
		"-Dcom.rocketmq.remoting.client.connect.timeout=60000",
		"-cp", strings.Join(append(jars, classes), ":"), s.mainClass, address,
	})...)
}
