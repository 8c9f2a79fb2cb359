package javadist

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles/internal/proc"
	"rmqbench/profiles/target"
)

// Product is a server or a client that runs from artifacts in Maven's repository.
type Product struct {
	Name      string // "Kafka"
	Version   string
	MinJava   int      // the oldest major version of Java that runs it
	Artifacts []string // "group:artifact:version"; their runtime dependencies are fetched too
}

// Fetch finds Java and the jars of the product. If they are not in the cache, it tells notice and downloads them.
func (p Product) Fetch(ctx context.Context, notice func(i18n.Message)) (*Distribution, error) {
	d := &Distribution{Version: p.Version}
	if err := d.findJava(ctx, p.MinJava); err != nil {
		return nil, err
	}

	sum := crc32.ChecksumIEEE([]byte(strings.Join(p.Artifacts, " "))) // another release of rmqbench may need other jars
	if err := d.setCacheDir(fmt.Sprintf("%s-%s-%08x", strings.ToLower(p.Name), p.Version, sum)); err != nil {
		return nil, err
	}

	return d, d.fillCache(ctx, strings.ToLower(p.Name), notice, func() error {
		notice(i18n.Sprintf("fetching the jars of %s %s by Maven, once", p.Name, p.Version))
		cause, err := d.runMaven(ctx, p.Artifacts)
		if errors.Is(err, exec.ErrNotFound) {
			return i18n.Errorf("%w: found no mvn, which fetches the jars of %s; install Maven", ErrNoJava, p.Name)
		}
		if err == nil {
			return nil
		}

		if notServed.MatchString(cause) && strings.Contains(cause, p.Version) { // the user has chosen a version that does not exist
			err = target.UsageError(err)
		}
		return i18n.Errorf("fetching %s %s by Maven failed (%w); %s\n    %s", p.Name, p.Version, err, checkNetwork, cause)
	})
}

// setCacheDir sets Home and Classpath to a directory in the user's cache.
func (d *Distribution) setCacheDir(name string) error {
	cache, err := os.UserCacheDir()
	if err != nil {
		return i18n.Errorf("finding the directory for cached jars: %w; set XDG_CACHE_HOME or HOME", err)
	}
	d.Home = filepath.Join(cache, "rmqbench", name)
	d.Classpath = filepath.Join(d.Home, "lib", "*")
	return nil
}

func (d *Distribution) isCached() bool {
	info, err := os.Stat(filepath.Join(d.Home, "lib"))
	return err == nil && info.IsDir()
}

// fillCache calls download, which uses runMaven, unless the jars are in the cache. One process at a time does so.
// The jars are in another directory until they are complete and verified, so a directory named lib is always both.
func (d *Distribution) fillCache(ctx context.Context, product string, notice func(i18n.Message), download func() error) error {
	if d.isCached() {
		return nil
	}
	if err := os.MkdirAll(d.Home, 0o755); err != nil {
		return i18n.Errorf("creating the directory for cached jars: %w", err)
	}

	lock, err := lockFile(ctx, filepath.Join(d.Home, "lock"))
	if err != nil {
		return i18n.Errorf("locking %s: %w", d.Home, err)
	}
	defer lock.Close() //nolint:errcheck // only releases the lock

	if d.isCached() {
		return nil // another process was first
	}

	work := filepath.Join(d.Home, "fetch") // a process that was killed may have left it, with jars
	if err := errors.Join(os.RemoveAll(work), os.Mkdir(work, 0o755)); err != nil {
		return i18n.Errorf("creating a directory for Maven: %w", err)
	}
	defer func() { _ = os.RemoveAll(work) }()

	if err := download(); err != nil {
		return err
	}
	if err := verifyJars(filepath.Join(work, "lib"), product, d.Version, notice); err != nil {
		return err
	}
	if err := os.Rename(filepath.Join(work, "lib"), filepath.Join(d.Home, "lib")); err != nil {
		return i18n.Errorf("keeping the jars: %w", err)
	}

	return nil
}

// lockFile waits for an exclusive lock, which the kernel releases if its owner dies.
func lockFile(ctx context.Context, path string) (*dirlock.Lock, error) {
	for {
		if lock, err := dirlock.Open(path); !errors.Is(err, dirlock.ErrLocked) {
			return lock, err
		}
		select {
		case <-ctx.Done():
			return nil, i18n.Errorf("waiting for another process that downloads the jars: %w", context.Cause(ctx))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// runMaven copies artifacts and their dependencies to fetch/lib. With an error it returns Maven's reason.
func (d *Distribution) runMaven(ctx context.Context, artifacts []string) (cause string, err error) {
	pom := []byte(`<project xmlns="http://maven.apache.org/POM/4.0.0"><modelVersion>4.0.0</modelVersion>
<groupId>rmqbench</groupId><artifactId>javadist</artifactId><version>1</version><packaging>pom</packaging>
<dependencies>`)
	for _, artifact := range artifacts {
		id := strings.Split(artifact, ":")
		pom = fmt.Appendf(pom, `
<dependency><groupId>%s</groupId><artifactId>%s</artifactId><version>%s</version></dependency>`, id[0], id[1], id[2])
	}

	work := filepath.Join(d.Home, "fetch")
	if err := os.WriteFile(filepath.Join(work, "pom.xml"), append(pom, "\n</dependencies></project>\n"...), 0o644); err != nil {
		return "", i18n.Errorf("writing Maven's pom: %w", err)
	}

	// Maven's settings.xml may take the password of a mirror from the environment.
	out, err := proc.RunWithLogins(ctx, "mvn", []string{
		"-q", "-B", "-f", filepath.Join(work, "pom.xml"),
		// With only the prefix "dependency", Maven would not say why it cannot reach a repository.
		"org.apache.maven.plugins:maven-dependency-plugin:3.7.0:copy-dependencies",
		"-DoutputDirectory=" + filepath.Join(work, "lib"), "-DincludeScope=runtime",
	})
	return mavenCause(out), err
}

var checkNetwork = i18n.Sprintf("check the network, and the mirrors and proxies in Maven's settings.xml")

// notServed matches Maven's output if the repository lacks an artifact, as opposed to being unreachable.
var notServed = regexp.MustCompile(`Could not find artifact|was not found in|Failure to find|\b40[34]\b`)

// mavenError matches an error in Maven's output. The first group leaves out the steps that led to a missing artifact.
var mavenError = regexp.MustCompile(`\[ERROR\] (?:.*?: (Could not (?:find|transfer) .*)|(\S.*))`)

// urlUser matches the credentials in a URL.
var urlUser = regexp.MustCompile(`//[^/\s]*@`)

// mavenCause returns the reason why Maven failed, or else its last lines.
func mavenCause(out string) string {
	out = urlUser.ReplaceAllString(strings.ReplaceAll(out, " -> [Help 1]", ""), "//")
	if m := mavenError.FindStringSubmatch(out); m != nil {
		return m[1] + m[2]
	}
	return proc.LastLines(out, proc.TailLines)
}
