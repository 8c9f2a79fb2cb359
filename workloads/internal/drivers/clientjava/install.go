package clientjava

import (
	"archive/zip"
	"cmp"
	"context"
	"embed"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

//go:embed adapter
var adapterSources embed.FS

// minJava is the oldest major version of Java that runs the clients and the adapter.
const minJava = 8

// library is one of Apache's two Java clients.
type library struct {
	artifact       string // in the Maven group org.apache.rocketmq
	defaultVersion string
	oldestVersion  string
	introduced     map[workloads.Feature]string // the first version with a feature, unless all have it
	classFile      string                       // by which the library's jar is recognized
	sources        string                       // pattern for the library's part of the adapter
	mainClass      string
}

var (
	remotingLibrary = library{
		artifact:       "rocketmq-client",
		defaultVersion: javadist.DefaultVersion,
		oldestVersion:  "4.9.0",
		introduced:     map[workloads.Feature]string{workloads.PopMode: "5.0.0", workloads.Priorities: "5.0.0"},
		classFile:      "org/apache/rocketmq/client/producer/DefaultMQProducer.class",
		sources:        "adapter/remoting/*.java",
		mainClass:      "rmqbench.RemotingLibrary",
	}
	grpcLibrary = library{
		artifact:       "rocketmq-client-java",
		defaultVersion: "5.2.0",
		oldestVersion:  "5.0.6",
		introduced:     map[workloads.Feature]string{workloads.Priorities: "5.2.0"},
		classFile:      "org/apache/rocketmq/client/java/impl/producer/ProducerImpl.class",
		sources:        "adapter/grpc/*.java",
		mainClass:      "rmqbench.GrpcLibrary",
	}
)

func (l *library) isGRPC() bool { return l == &grpcLibrary }

// nameOf returns the name of a client in the results. version may be "".
func (l *library) nameOf(version string) string { return strings.TrimSpace(l.artifact + " " + version) }

// product returns what Maven has to fetch for a version.
func (l *library) product(version string) javadist.Product {
	artifacts := []string{"org.apache.rocketmq:" + l.artifact + ":" + version}
	if !l.isGRPC() && javadist.Before(version, "5.3.3") { // since then, the client itself has the hook that signs requests
		artifacts = append(artifacts, "org.apache.rocketmq:rocketmq-acl:"+version)
	}
	return javadist.Product{Name: l.artifact, Version: version, MinJava: minJava, Artifacts: artifacts}
}

// installation is a client with the adapter that was compiled for it.
type installation struct {
	library   *library
	name      string // such as "rocketmq-client 5.3.3"
	java      *javadist.Distribution
	classpath string
}

// inspect implements driver.Spec.Inspect. It reads the jars only as archives. A client that comes
// from Maven is not fetched, and is listed by its coordinates.
func inspect(ctx context.Context, o driver.Options) (client string, code []string, err error) {
	c, err := parseConfig(o)
	if err != nil {
		return "", nil, err
	}
	if _, err := findJDK(ctx); err != nil { // the environment chooses the JDK, and no file can
		return "", nil, err
	}

	classpath := c.localClasspath()
	if classpath == "" {
		product := c.product()
		return c.library.nameOf(product.Version), product.Artifacts, nil
	}

	jars, version, err := listJars(classpath, c.library)
	return c.library.nameOf(version), jars, err
}

// installAndCheck implements driver.Spec.Install. It starts a JVM for a moment, because only the client's classes can tell
// which settings there are.
func installAndCheck(ctx context.Context, o driver.Options, note func(i18n.Message)) (client string, err error) {
	c, err := parseConfig(o)
	if err != nil {
		return "", err
	}
	installed, err := install(ctx, c, note)
	if err != nil || len(c.settings) == 0 {
		return installed.name, err
	}

	running, err := startJVM(ctx, installed, func(driver.ClientError) {})
	if err != nil {
		return "", err
	}
	_, err = running.call(ctx, frameCheckSettings, func(e *encoder) { e.putMap(c.settings) })
	return installed.name, errors.Join(err, running.close())
}

// install finds a JDK and the client's jars, and compiles the adapter. Whatever is missing is added to the user's cache.
func install(ctx context.Context, c config, note func(i18n.Message)) (installation, error) {
	java, err := findJDK(ctx)
	if err != nil {
		return installation{}, err
	}

	classpath, err := findClasspath(ctx, c, note)
	if err != nil {
		return installation{}, err
	}
	jars, version, err := listJars(classpath, c.library)
	if err != nil {
		return installation{}, err
	}

	installed := installation{library: c.library, name: c.library.nameOf(version), java: java}
	classes, err := java.Compile(ctx, jars, adapterSources, "adapter/common/*.java", c.library.sources)
	if errors.Is(err, javadist.ErrNotCompiled) {
		return installed, target.UsageError(i18n.Errorf("the driver %s cannot use %s from %s: it needs version %s or newer, "+
			"with all jars that the client depends on (%w)", Name, installed.name, classpath, c.library.oldestVersion, err))
	}

	installed.classpath = strings.Join(append([]string{classes}, jars...), string(filepath.ListSeparator))
	return installed, err
}

func findJDK(ctx context.Context) (*javadist.Distribution, error) {
	java, err := javadist.FindJDK(ctx, minJava)
	if err != nil {
		return nil, i18n.Errorf("the driver %s: %w, or use %s client-go, which needs only Go", Name, err, option.Driver)
	}
	return java, nil
}

// localClasspath returns where the user has put the client's jars, or "" if they come from Maven.
func (c *config) localClasspath() string {
	if c.jars != "" {
		return c.jars
	}

	// As for Java nodes, a binary distribution makes Maven unnecessary. It has only the remoting client.
	if home := os.Getenv("ROCKETMQ_HOME"); home != "" && c.version == "" && !c.library.isGRPC() {
		return filepath.Join(home, "lib")
	}
	return ""
}

// product returns what Maven has to fetch if there is no localClasspath.
func (c *config) product() javadist.Product {
	return c.library.product(cmp.Or(c.version, c.library.defaultVersion))
}

// findClasspath returns where the client's jars are, as a list of jars and directories of jars.
func findClasspath(ctx context.Context, c config, note func(i18n.Message)) (string, error) {
	if classpath := c.localClasspath(); classpath != "" {
		return classpath, nil
	}

	fetched, err := c.product().Fetch(ctx, note)
	if err != nil {
		return "", i18n.Errorf("%w\n    %s client.jars=DIRECTORY uses the jars of an application instead", err, option.Set)
	}
	return filepath.Join(fetched.Home, "lib"), nil
}

// listJars returns the absolute paths of the jars on a class path, and the version of the library among them. The version is
// "" if the jar does not state it.
func listJars(classpath string, l *library) (jars []string, version string, err error) {
	for _, entry := range filepath.SplitList(classpath) {
		found, err := expandEntry(entry)
		if err != nil {
			return nil, "", target.UsageError(i18n.Errorf("the jars of the driver %s: %w", Name, err))
		}
		jars = append(jars, found...)
	}

	// The first jar with the class counts, as in the JVM.
	advice := i18n.Sprintf("name the directory that has the client's jar and the jars that it depends on")
	for _, path := range jars {
		contents, err := inspectJar(path, l)
		switch {
		case err != nil:
			return nil, "", target.UsageError(i18n.Errorf("%s is not a jar (%w): remove or replace it", path, err))
		case contents.hasLibrary:
			return jars, contents.version, nil
		case contents.hasNestedJars:
			advice = i18n.Sprintf("%s has its libraries inside: unpack it, and name the directory BOOT-INF/lib or WEB-INF/lib", path)
		case contents.hasOtherLibrary:
			advice = i18n.Sprintf("%s is the client for the other protocol, and the endpoint decides the protocol", path)
		}
	}

	return nil, "", target.UsageError(i18n.Errorf("%s has no %s: %s", classpath, l.artifact, advice))
}

// expandEntry returns the jar that an entry of a class path names, or the jars of its directory.
func expandEntry(entry string) (jars []string, err error) {
	path, err := filepath.Abs(strings.TrimSuffix(entry, "*")) // the JVM runs in another directory
	if err != nil {
		return nil, err
	}

	info, err := os.Stat(path)
	if err != nil || !info.IsDir() {
		return []string{path}, err
	}

	files, err := os.ReadDir(path)
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".jar") {
			jars = append(jars, filepath.Join(path, file.Name()))
		}
	}
	return jars, err
}

type jarContents struct {
	hasLibrary, hasOtherLibrary, hasNestedJars bool
	version                                    string
}

var versionProperty = regexp.MustCompile(`(?m)^version=(\S+)`)

func inspectJar(path string, l *library) (contents jarContents, err error) {
	jar, err := zip.OpenReader(path)
	if err != nil {
		return contents, err
	}
	defer jar.Close() //nolint:errcheck // nothing was written

	for _, file := range jar.File {
		switch {
		case file.Name == l.classFile:
			contents.hasLibrary = true
		case file.Name == remotingLibrary.classFile, file.Name == grpcLibrary.classFile:
			contents.hasOtherLibrary = true
		case strings.HasSuffix(file.Name, ".jar"):
			contents.hasNestedJars = true
		}
	}
	if !contents.hasLibrary {
		return contents, nil
	}

	// A jar that an application has repackaged may lack this file.
	properties, _ := fs.ReadFile(jar, "META-INF/maven/org.apache.rocketmq/"+l.artifact+"/pom.properties")
	if match := versionProperty.FindSubmatch(properties); match != nil {
		contents.version = string(match[1])
	}
	return contents, nil
}
