package test

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"rmqbench/profiles"
)

// Most of the time of the tests with Java goes into the start of its machines.
// So they share what a start works out again each time: the tests' own classes,
// compiled, and an archive of RocketMQ's, as the machine has them in memory
// (class data sharing), which halves a start.
type javaCache struct {
	classes string // folder
	archive string // file; empty where there is none
}

// jvmSlots limits how many Java machines start at once: one for each processor. More
// would not be faster together, and each would take longer than its clients wait.
var jvmSlots = make(chan struct{}, runtime.GOMAXPROCS(0))

// acquireJVMSlot waits until a Java machine may start. done has to be called when it has.
func acquireJVMSlot(t *testing.T) (done func()) {
	t.Helper()
	select {
	case jvmSlots <- struct{}{}:
		return sync.OnceFunc(func() { <-jvmSlots })
	case <-t.Context().Done():
		t.Fatal("the test ended before Java could start")
		return nil
	}
}

// javaCommand prepares a class of RocketMQ's or of the tests' to run, with a home
// of its own. Its machine knows the settings of options beside those that all have.
func javaCommand(t *testing.T, peer *profiles.Peer, home string, options []string, class string, args ...string) *exec.Cmd {
	t.Helper()
	parts := prepareJava(t, peer)
	argv := append(javaOptions(parts), "-XX:+UseSerialGC", "-Duser.home="+home)
	argv = append(append(argv, peer.ModuleFlags()...), options...)
	argv = append(argv, "-cp", peer.Classpath+":"+parts.classes, class)
	cmd := exec.Command(peer.Java, append(argv, args...)...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+peer.Home)
	return cmd
}

// javaOptions make a machine start fast. Its best code costs more than these
// tests get of it, and only one of them speaks TLS to Java, for which each node looks
// for a key of its own first: seconds of a processor.
func javaOptions(p javaCache) []string {
	all := []string{
		"-XX:TieredStopAtLevel=1", "-Dtls.server.mode=disabled",
		// By default one slow request closes its connection, which fails all other requests on it.
		"-Dcom.rocketmq.remoting.client.closeSocketIfTimeout=false", "-Dcom.rocketmq.remoting.client.connect.timeout=60000",
	}
	if p.archive != "" {
		all = append(all, "-XX:SharedArchiveFile="+p.archive)
	}
	return all
}

// javaSettings keep Java's broker from taking half a core for doing nothing: a
// flush of its timer wheel compares 39 MB byte by byte, a line about its progress
// looks through all of them, and until it first writes the figures of transactions
// it asks without a pause whether it is time to. Nor does it refuse what has waited
// for a fifth of a second, or everything while the disk needs more than a second for
// one message, as it does on a machine that runs many tests.
var javaSettings = map[string]string{
	"timerFlushIntervalMs": "5000", "timerProgressLogIntervalMs": "3600000", "transactionMetricFlushInterval": "300",
	"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "60000",
}

var javaCacheOnce struct {
	sync.Once
	javaCache
	err error
}

// prepareJava prepares the parts at the first call.
func prepareJava(t *testing.T, peer *profiles.Peer) javaCache {
	t.Helper()
	javaCacheOnce.Do(func() {
		javaCacheOnce.classes = filepath.Join(filepath.Dir(program), "classes")
		if javaCacheOnce.err = compileJava(peer, javaCacheOnce.classes); javaCacheOnce.err != nil {
			return
		}
		var err error
		if javaCacheOnce.archive, err = classArchive(peer); err != nil {
			t.Logf("Java starts slowly, without an archive of its classes: %v", err)
		}
	})
	if javaCacheOnce.err != nil {
		t.Fatal(javaCacheOnce.err)
	}
	return javaCacheOnce.javaCache
}

// compileJava compiles testdata/*.java into a folder.
func compileJava(peer *profiles.Peer, into string) error {
	jars, _ := filepath.Glob(filepath.Join(peer.Home, "lib", "*.jar"))
	sources, _ := filepath.Glob("testdata/*.java")
	args := append([]string{
		"-XX:TieredStopAtLevel=1", "-m", "jdk.compiler/com.sun.tools.javac.Main", "-nowarn", "-encoding", "UTF-8", "-d", into, "-cp", strings.Join(jars, ":"),
	}, sources...)
	if out, err := exec.Command(peer.Java, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("compiling testdata/*.java: %w\n%s", err, out)
	}
	return nil
}

// classArchive returns the archive for a peer, which the user's cache keeps. It
// is made by a machine that ends after it has used all that the tests use.
func classArchive(peer *profiles.Peer) (string, error) {
	const firstThatCan = 13
	if peer.Major < firstThatCan {
		return "", errors.New("this version of Java cannot make one")
	}
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile("testdata/Archive.java")
	if err != nil {
		return "", err
	}
	jars, err := os.Stat(filepath.Join(peer.Home, "lib")) // an archive counts for these very jars
	if err != nil {
		return "", err
	}
	sum := fnv.New64a()
	fmt.Fprintln(sum, peer.Machine, peer.Classpath, peer.Version, jars.ModTime().UnixNano(), string(source))
	path := filepath.Join(cache, "rmqbench", fmt.Sprintf("tests-%x.jsa", sum.Sum64()))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, makeArchive(peer, path)
}

// makeArchive runs testdata/Archive.java, and takes the name when all is there.
func makeArchive(peer *profiles.Peer, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	work, err := os.MkdirTemp(filepath.Dir(path), "archive-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)
	var ports [2]int
	for i, role := range []string{profiles.RoleNameServer, profiles.RoleBroker} {
		if ports[i], err = profiles.ReservePort(role); err != nil {
			return err
		}
		defer profiles.ReleasePort(role, ports[i])
	}
	names, broker, made := filepath.Join(work, "namesrv.conf"), filepath.Join(work, "broker.conf"), filepath.Join(work, "made.jsa")
	err = errors.Join(
		os.WriteFile(names, fmt.Appendf(nil, "listenPort=%d\n", ports[0]), 0o644),
		os.WriteFile(broker, fmt.Appendf(nil, "brokerName=broker-a\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nlistenPort=%d\nstorePathRootDir=%s\n"+
			"mappedFileSizeCommitLog=1048576\nmappedFileSizeConsumeQueue=20000\nmaxHashSlotNum=500\nmaxIndexNum=400\n", ports[1], filepath.Join(work, "store")), 0o644),
	)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	args := append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:ArchiveClassesAtExit=" + made, "-Duser.home=" + work}, peer.ModuleFlags()...)
	args = append(args, "-cp", peer.Classpath, "testdata/Archive.java", names, broker, fmt.Sprint("127.0.0.1:", ports[0]), fmt.Sprint("127.0.0.1:", ports[1]))
	cmd := exec.CommandContext(ctx, peer.Java, args...) // from the source: an archive can have no folder in its class path
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+peer.Home)
	out, err := cmd.CombinedOutput()
	if err == nil {
		err = os.Rename(made, path)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
