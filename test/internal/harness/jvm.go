//go:build e2e || java || soak

package e2e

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
	"rmqbench/profiles/javadist"
)

// javaCache holds what makes JVMs start faster, since starts take most of the Java tests' time: the tests'
// compiled classes, and a class data sharing archive of RocketMQ's classes, which halves a start.
type javaCache struct {
	classes string // directory
	archive string // file; empty where there is none
}

// jvmSlots limits concurrent JVM starts to one per CPU. More would not finish sooner, and each start would
// exceed its clients' timeouts.
var jvmSlots = make(chan struct{}, runtime.GOMAXPROCS(0))

// acquireJVMSlot waits until a JVM may start. The caller calls done when it has started.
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

// javaCommand prepares a JVM for a class of RocketMQ or of the tests, with its own home directory and
// additional JVM options.
func javaCommand(t *testing.T, peer *javadist.Distribution, home string, options []string, class string, args ...string) *exec.Cmd {
	t.Helper()
	parts := prepareJava(t, peer)
	argv := append(javaOptions(parts), "-XX:+UseSerialGC", "-Duser.home="+home)
	argv = append(append(argv, peer.ModuleFlags()...), options...)
	argv = append(argv, "-cp", peer.Classpath+":"+parts.classes, class)
	cmd := exec.Command(peer.Java, append(argv, args...)...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+peer.Home)
	return cmd
}

// javaOptions make a JVM start fast. The optimizing compiler costs more than these tests gain from it, and TLS
// costs each node seconds of CPU time to generate a key.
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

// javaSettings keep an idle Java broker from using half a core: each flush of its timer wheel compares 39 MB
// byte by byte, its progress log scans the same bytes, and it spins until it first writes its transaction
// metrics. They also turn off the fast failures that a busy test machine would trigger.
var javaSettings = map[string]string{
	"timerFlushIntervalMs": "5000", "timerProgressLogIntervalMs": "3600000", "transactionMetricFlushInterval": "300",
	"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "60000",
}

var javaCacheOnce struct {
	sync.Once
	javaCache
	err error
}

// prepareJava fills the cache on the first call.
func prepareJava(t *testing.T, peer *javadist.Distribution) javaCache {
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

// compileJava compiles testdata/*.java into a directory.
func compileJava(peer *javadist.Distribution, into string) error {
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

// classArchive returns the path of the class archive in the user's cache, and creates it if necessary.
func classArchive(peer *javadist.Distribution) (string, error) {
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
	jars, err := os.Stat(filepath.Join(peer.Home, "lib")) // an archive is valid only for these jars
	if err != nil {
		return "", err
	}
	sum := fnv.New64a()
	fmt.Fprintln(sum, peer.JVM, peer.Classpath, peer.Version, jars.ModTime().UnixNano(), string(source))
	path := filepath.Join(cache, "rmqbench", fmt.Sprintf("tests-%x.jsa", sum.Sum64()))
	if _, err := os.Stat(path); err == nil {
		return path, nil
	}
	return path, makeArchive(peer, path)
}

// makeArchive runs testdata/Archive.java, which loads all classes that the tests use, and renames the finished
// archive to path.
func makeArchive(peer *javadist.Distribution, path string) error {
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
	cmd := exec.CommandContext(ctx, peer.Java, args...) // run from source, because an archive's class path cannot contain a directory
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
