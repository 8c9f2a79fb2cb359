package harness

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"rmqbench/profiles/javadist"
)

// JavaSettings keep an idle Java broker from using half a core: each flush of its timer wheel compares 39 MB
// byte by byte, its progress log scans the same bytes, and it spins until it first writes its transaction
// metrics. They also turn off the fast failures that a busy test machine would trigger.
var JavaSettings = map[string]string{
	"timerFlushIntervalMs": "3600000", "timerProgressLogIntervalMs": "3600000", "transactionMetricFlushInterval": "300",
	"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "60000",
}

// QuickJVM has the options that make any JVM start fast. The optimizing compiler and the verification of classes cost
// more than these tests gain from them.
var QuickJVM = []string{"-XX:TieredStopAtLevel=1", "-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"}

// QuickClientJVM returns the environment variable that makes the JVM of the driver client-java start fast. The cold client
// also gets more time to connect, which it needs on a busy machine.
func QuickClientJVM() string {
	options := append(slices.Clone(QuickJVM), "-XX:+UseSerialGC", "-Dcom.rocketmq.remoting.client.connect.timeout=60000")
	return "JAVA_TOOL_OPTIONS=" + strings.Join(options, " ")
}

// JVMOptions returns QuickJVM and the options for RocketMQ's JVMs.
func JVMOptions(t testing.TB) []string {
	t.Helper()
	java, err := prepareJava()
	Must(t, err)
	return append(slices.Clone(QuickJVM),
		"-XX:SharedArchiveFile="+filepath.Join(java.dir, archiveName), // a JVM ignores it if it is missing, or for other jars
		"-Dtls.server.mode=disabled",                                  // generating a key takes seconds
		// By default one slow request closes its connection, which fails all other requests on it.
		"-Dcom.rocketmq.remoting.client.closeSocketIfTimeout=false", "-Dcom.rocketmq.remoting.client.connect.timeout=60000")
}

// Java prepares a JVM with RocketMQ's jars and the classes of test/java. args are further options, the main class and
// its arguments. RocketMQ writes its logs below home.
func Java(t testing.TB, home string, args ...string) *exec.Cmd {
	t.Helper()
	java, err := prepareJava()
	Must(t, err)
	return java.command(home, slices.Concat(JVMOptions(t), []string{"-cp", java.Classpath + ":" + java.dir}, args)...)
}

// RunJavaClient runs a class of test/java to its end, where it prints "ok". args are as for Java.
func RunJavaClient(t testing.TB, args ...string) {
	t.Helper()
	p := Start(t, Java(t, t.TempDir(), append([]string{"-Drocketmq.client.logUseSlf4j=true"}, args...)...))
	if err := p.AwaitExit(); err != nil || !strings.HasSuffix(strings.TrimSpace(p.Output.String()), "ok") {
		t.Errorf("%v\n%s", err, p.Output)
	}
}

var jvmSlots = make(chan struct{}, runtime.GOMAXPROCS(0))

// AcquireJVMSlot waits until a JVM may start, and the caller calls release when it has started. More than one start for
// each CPU would not finish sooner, and each would exceed its clients' timeouts.
func AcquireJVMSlot() (release func()) {
	jvmSlots <- struct{}{}
	return func() { <-jvmSlots }
}

// javaBuild is RocketMQ's default distribution, and a directory in the user's cache with the compiled classes of
// test/java and a class data sharing archive, which halves the start of a JVM.
type javaBuild struct {
	*javadist.Distribution
	dir string
}

const archiveName = "classes.jsa"

func (b *javaBuild) command(home string, args ...string) *exec.Cmd {
	cmd := exec.Command(b.Java,
		slices.Concat(QuickJVM, b.ModuleFlags(), []string{"-XX:+UseSerialGC", "-Duser.home=" + home}, args)...)
	cmd.Env = append(os.Environ(), "ROCKETMQ_HOME="+b.Home)
	return cmd
}

var prepareJava = sync.OnceValues(func() (b *javaBuild, err error) {
	b = new(javaBuild)
	return b, exclusively("java", func() error {
		if b.Distribution, err = javadist.Find(context.Background()); err != nil {
			return err
		}

		cache, cacheErr := os.UserCacheDir()
		lib, err := os.Stat(filepath.Join(b.Home, "lib"))
		if err = errors.Join(cacheErr, err); err != nil {
			return err
		}

		sum := fnv.New64a()
		fmt.Fprintln(sum, b.JVM, b.Classpath, lib.ModTime().UnixNano(), QuickJVM)

		sources, _ := filepath.Glob(repository("test/java/*.java"))
		for _, path := range sources {
			text, _ := os.ReadFile(path) // the compiler reports a file that cannot be read
			sum.Write(text)
		}

		b.dir = filepath.Join(cache, "rmqbench", fmt.Sprintf("tests-%x", sum.Sum64()))
		if _, err := os.Stat(b.dir); err == nil {
			return nil
		}
		return b.compile(sources)
	})
})

// compile creates b.dir, which appears only when it is complete.
func (b *javaBuild) compile(sources []string) error {
	work := fmt.Sprint(b.dir, "-", os.Getpid())
	defer os.RemoveAll(work)

	made := filepath.Join(work, "made")
	jars, _ := filepath.Glob(filepath.Join(b.Home, "lib", "*.jar"))
	javac := []string{
		"-m", "jdk.compiler/com.sun.tools.javac.Main", "-nowarn", "-encoding", "UTF-8", "-d", made, "-cp", strings.Join(jars, ":"),
	}
	if err := run(b.command(work, append(javac, sources...)...)); err != nil {
		return err
	}

	if b.Major >= 13 { // Archive runs from source, because an archive's class path cannot contain a directory
		archive := "-XX:ArchiveClassesAtExit=" + filepath.Join(made, archiveName)
		if err := run(b.command(work, archive, "-cp", b.Classpath, repository("test/java/Archive.java"))); err != nil {
			return err
		}
	}

	return os.Rename(made, b.dir)
}
