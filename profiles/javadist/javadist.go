// Package javadist finds a JDK and the jars of Apache RocketMQ or of another Product, and reads from
// RocketMQ's jars which settings that version has. It also compiles and starts rmqbench's own Java code.
//
// Maven downloads jars once into the user's cache directory; a file lock lets any number of processes do that
// concurrently. RocketMQ's jars come from ROCKETMQ_HOME instead if that is set.
package javadist

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles/internal/proc"
	"rmqbench/profiles/target"
)

// ErrNoJava is wrapped by errors that mean that this machine cannot run a Java program. Their text
// says what to install or set.
var ErrNoJava = i18n.Errorf("cannot run Java")

// DefaultVersion is the release that refbroker is compatible with. (Maven Central lacks parts of 5.3.2.)
const DefaultVersion = "5.3.3"

// Distribution is an installation of Apache RocketMQ or of another Product, and the JVM that runs it.
type Distribution struct {
	Java      string // path of the java program
	JVM       string // the line of java -version that has the version
	Major     int    // major version of Java: 8, 11, 17, …
	Home      string // ROCKETMQ_HOME; contains lib and, in a binary distribution, conf
	Classpath string
	Version   string // of RocketMQ or the Product

	javac string // set by FindJDK
	// rest is DefaultVersion if Maven's repository has only the broker of Version, and otherwise nil.
	rest *Distribution
}

// For returns the distribution that runs the nodes of a role: d, unless that has only a broker.
func (d *Distribution) For(role string) *Distribution {
	if d.rest == nil || role == "broker" {
		return d
	}
	return d.rest
}

// VersionToRun returns the version in ROCKETMQ_HOME, or the requested one if there is none.
func VersionToRun(requested string) string {
	d := Distribution{Version: requested}
	if home := os.Getenv("ROCKETMQ_HOME"); home != "" {
		_ = d.useHome(home) // FindVersion reports the error
	}
	return d.Version
}

// Find is FindVersion for DefaultVersion.
func Find(ctx context.Context) (*Distribution, error) {
	return FindVersion(ctx, DefaultVersion, func(i18n.Message) {})
}

// FindVersion finds Java and the jars of a version of RocketMQ, downloading them if necessary. If
// ROCKETMQ_HOME has another version, that one is used. notice is told of both.
func FindVersion(ctx context.Context, version string, notice func(i18n.Message)) (*Distribution, error) {
	d := &Distribution{Version: version}
	if err := d.findJava(ctx, 8); err != nil {
		return nil, err
	}
	if err := d.findJars(ctx, true, notice); err != nil {
		return nil, err
	}
	if d.Version != version {
		notice(i18n.Sprintf("ROCKETMQ_HOME has Apache RocketMQ %s, which is run instead of %s; unset it to run that one",
			d.Version, version))
	}
	if d.rest != nil {
		notice(i18n.Sprintf("Maven's repository has only the broker of Apache RocketMQ %s, so other nodes run %s", version,
			d.rest.Version))
	}

	return d, nil
}

// FindJars is like FindVersion, but does not look for Java: the result is only good for ReadSchema.
// Without download, jars that are not in the cache are an error that wraps ErrNoJava.
func FindJars(ctx context.Context, version string, download bool, notice func(i18n.Message)) (*Distribution, error) {
	d := &Distribution{Version: version}
	return d, d.findJars(ctx, download, notice)
}

// findJars sets Home and Classpath, and Version if ROCKETMQ_HOME has another one.
func (d *Distribution) findJars(ctx context.Context, download bool, notice func(i18n.Message)) error {
	home := os.Getenv("ROCKETMQ_HOME")
	if home == "" {
		if err := d.useCache(ctx, download, notice); err != nil {
			return err
		}
		if hasOnlyBroker := d.hasJar("broker") && !d.hasJar("namesrv"); !hasOnlyBroker {
			return nil
		}

		d.rest = &Distribution{Java: d.Java, JVM: d.JVM, Major: d.Major, Version: DefaultVersion}
		return d.rest.useCache(ctx, download, notice)
	}

	home, err := filepath.Abs(home) // nodes run in other working directories
	if err != nil {
		return i18n.Errorf("ROCKETMQ_HOME: %w", err)
	}
	return d.useHome(home)
}

func (d *Distribution) hasJar(artifact string) bool {
	_, err := os.Stat(filepath.Join(d.Home, "lib", "rocketmq-"+artifact+"-"+d.Version+".jar"))
	return err == nil
}

// IsVersion4 reports whether this is RocketMQ 4.x, which has no controllers and no proxy.
func (d *Distribution) IsVersion4() bool { return strings.HasPrefix(d.Version, "4.") }

// Run runs the main method of a class on the class path, and returns its output.
func (d *Distribution) Run(ctx context.Context, class string, args ...string) (string, error) {
	argv := append(d.ModuleFlags(), "-cp", d.Classpath, class)
	out, err := proc.Run(ctx, d.Java, append(argv, args...), "ROCKETMQ_HOME="+d.Home)
	if err != nil {
		return out, i18n.Errorf("running %s: %w", class, err)
	}
	return out, nil
}

// findJava is locateJava for the nodes of a profile.
func (d *Distribution) findJava(ctx context.Context, minMajor int) error {
	if err := d.locateJava(ctx, minMajor); err != nil {
		return i18n.Errorf("%w: %w, or use %s go-single, which needs only Go", ErrNoJava, err, option.Profile)
	}
	return nil
}

// locateJava sets Java, JVM and Major. Its error ends with what to install.
func (d *Distribution) locateJava(ctx context.Context, minMajor int) error {
	d.Java = "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		d.Java = filepath.Join(home, "bin", "java")
	}

	path, err := exec.LookPath(d.Java)
	if err == nil {
		path, err = filepath.Abs(path) // nodes run in other working directories
	}
	if err != nil {
		return i18n.Errorf("found no java (%w); install a JDK, %d or newer, put it on PATH or set JAVA_HOME", err, minMajor)
	}

	d.Java = path
	out, err := proc.Run(ctx, d.Java, []string{"-version"})
	if err != nil {
		return i18n.Errorf("%s -version failed (%w); install a JDK, %d or newer, and set JAVA_HOME", d.Java, err, minMajor)
	}

	for line := range strings.Lines(out) { // "Picked up JAVA_TOOL_OPTIONS" may come first
		d.JVM = strings.TrimSpace(line)
		if javaVersionPattern.MatchString(line) {
			break
		}
	}

	d.Major = javaMajor(out)
	if d.Major > 0 && d.Major < minMajor {
		return i18n.Errorf("%s is Java %d; install a JDK, %d or newer, and set JAVA_HOME", d.Java, d.Major, minMajor)
	}
	return nil
}

var javaVersionPattern = regexp.MustCompile(`version "(?:1\.)?(\d+)`)

// javaMajor returns the major version from the output of java -version ("1.8.0_402" is
// 8); 0 if there is none.
func javaMajor(out string) int {
	m := javaVersionPattern.FindStringSubmatch(out)
	if m == nil {
		return 0
	}
	n, _ := strconv.Atoi(m[1])
	return n
}

// ModuleFlags returns the Java options that give RocketMQ access to internal packages
// of Java. Java 8 has no modules and needs none.
func (d *Distribution) ModuleFlags() []string {
	if d.Major == 8 {
		return nil
	}

	return []string{
		"--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
		"--add-opens=java.base/jdk.internal.ref=ALL-UNNAMED",
		"--add-opens=java.base/java.nio=ALL-UNNAMED",
		"--add-exports=java.base/sun.nio.ch=ALL-UNNAMED",
		"--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
		"--add-opens=java.base/java.lang=ALL-UNNAMED",
	}
}

// useHome uses the jars of an unpacked binary distribution.
func (d *Distribution) useHome(home string) error {
	jars, _ := filepath.Glob(filepath.Join(home, "lib", "rocketmq-broker-*.jar"))
	if len(jars) == 0 {
		return target.UsageError(i18n.Errorf("%w: ROCKETMQ_HOME=%s has no lib/rocketmq-broker-*.jar; "+
			"point it at an unpacked binary distribution, or unset it and let Maven resolve the jars", ErrNoJava, home))
	}

	name := strings.TrimSuffix(filepath.Base(jars[0]), ".jar")
	d.Version = strings.TrimPrefix(name, "rocketmq-broker-")
	d.Home = home
	d.Classpath = filepath.Join(home, "conf") + ":" + filepath.Join(home, "lib", "*")
	return nil
}

// useCache uses RocketMQ's jars in the user's cache, and with download lets Maven fetch them if there are none.
func (d *Distribution) useCache(ctx context.Context, download bool, notice func(i18n.Message)) error {
	if err := d.setCacheDir("rocketmq-" + d.Version); err != nil {
		return err
	}
	if !d.isCached() && !download {
		return i18n.Errorf("%w: the jars of Apache RocketMQ %s are not in the cache", ErrNoJava, d.Version)
	}

	err := d.fillCache(ctx, "rocketmq", notice, func() error {
		notice(i18n.Sprintf("fetching the jars of Apache RocketMQ %s by Maven, once (90 to 130 MB)", d.Version))
		return d.download(ctx)
	})
	if err != nil {
		return err
	}
	return d.writeLogConfig()
}

// download fetches the parts of RocketMQ that profiles run or, if the repository lacks some, only the broker.
func (d *Distribution) download(ctx context.Context) error {
	fetch := func(parts ...string) (cause string, err error) {
		var artifacts []string
		for _, part := range parts {
			artifacts = append(artifacts, "org.apache.rocketmq:rocketmq-"+part+":"+d.Version)
		}
		return d.runMaven(ctx, artifacts)
	}

	parts := []string{"namesrv", "broker", "tools"}
	if !d.IsVersion4() {
		parts = append(parts, "controller", "proxy")
	}
	if pins := pinnedJars("rocketmq", d.Version); len(pins) > 0 && pins["rocketmq-namesrv-"+d.Version+".jar"] == "" {
		parts = []string{"broker"} // another repository may have more parts, but they could not be verified
	}

	cause, err := fetch(parts...)
	if err != nil && d.Version != DefaultVersion && notServed.MatchString(cause) {
		cause, err = fetch("broker")
	}

	switch {
	case err == nil:
		return nil
	case errors.Is(err, exec.ErrNotFound):
		return i18n.Errorf("%w: found no mvn, which fetches the jars of Apache RocketMQ %s; "+
			"install Maven, or set ROCKETMQ_HOME to an unpacked distribution, or use %s go-single", ErrNoJava, d.Version, option.Profile)
	}

	advice := checkNetwork
	if notServed.MatchString(cause) && strings.Contains(cause, "org.apache.rocketmq") {
		advice = i18n.Sprintf("the repository does not have it: choose another version, such as %s", DefaultVersion)
		err = target.UsageError(err)
	}

	return i18n.Errorf("fetching Apache RocketMQ %s by Maven failed (%w); %s, or set ROCKETMQ_HOME\n    %s", d.Version,
		err, advice, cause)
}

// writeLogConfig writes the logback files without which 4.x does not start, and which only binary
// distributions contain. Files that are up to date are not touched.
func (d *Distribution) writeLogConfig() error {
	if !d.IsVersion4() {
		return nil
	}

	conf := filepath.Join(d.Home, "conf")
	err := os.MkdirAll(conf, 0o755)
	for _, node := range []string{"namesrv", "broker"} {
		text := logConfig(node)
		path := filepath.Join(conf, "logback_"+node+".xml")
		if old, _ := os.ReadFile(path); string(old) != text {
			temp := fmt.Sprint(path, ".", rand.Int()) // other processes may be reading the file
			err = errors.Join(err, os.WriteFile(temp, []byte(text), 0o644), os.Rename(temp, path))
		}
	}
	if err != nil {
		return i18n.Errorf("configuring the logs of Apache RocketMQ %s: %w", d.Version, err)
	}
	return nil
}

// logFiles has the loggers of 4.x that have a file of their own in the binary distribution.
var logFiles = [][2]string{
	{"RocketmqStore", "store"}, {"RocketmqStoreError", "storeerror"}, {"RocketmqRemoting", "remoting"},
	{"RocketmqTransaction", "transaction"}, {"RocketmqRebalanceLock", "lock"}, {"RocketmqFilter", "filter"},
	{"RocketmqStats", "stats"}, {"RocketmqCommercial", "commercial"}, {"RocketmqProtection", "protection"},
	{"RocketmqWaterMark", "watermark"},
}

// The parts of a logback file. The argument is the name of a log.
const (
	consoleAppender = `<appender name="out" class="ch.qos.logback.core.ConsoleAppender">
<filter class="ch.qos.logback.classic.filter.ThresholdFilter"><level>ERROR</level></filter>
<encoder><pattern>%d %p %m%n</pattern></encoder></appender>
`
	fileAppender = `<appender name="%[1]s" class="ch.qos.logback.core.rolling.RollingFileAppender">
<file>${user.home}/logs/rocketmqlogs/%[1]s.log</file>
<rollingPolicy class="ch.qos.logback.core.rolling.FixedWindowRollingPolicy">
<fileNamePattern>${user.home}/logs/rocketmqlogs/%[1]s.%%i.log</fileNamePattern><maxIndex>1</maxIndex></rollingPolicy>
<triggeringPolicy class="ch.qos.logback.core.rolling.SizeBasedTriggeringPolicy">
<maxFileSize>100MB</maxFileSize></triggeringPolicy>
<encoder><pattern>%%d %%p %%t - %%m%%n</pattern></encoder></appender>
`
	appenderRefs = `<appender-ref ref="%[1]s"/><appender-ref ref="out"/>`
)

// logConfig returns the logback file of a program, with the level and the file names of the binary
// distribution. Errors also go to standard output.
func logConfig(program string) string {
	var text strings.Builder
	text.WriteString("<configuration>" + consoleAppender)
	for _, log := range logFiles {
		fmt.Fprintf(&text, fileAppender+`<logger name="%[2]s" additivity="false">`+appenderRefs+"</logger>\n", log[1], log[0])
	}

	fmt.Fprintf(&text, fileAppender+`<root level="INFO">`+appenderRefs+"</root></configuration>\n", program)
	return text.String()
}
