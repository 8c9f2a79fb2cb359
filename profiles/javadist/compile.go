package javadist

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/internal/proc"
)

// ErrNotCompiled is wrapped by the error of Compile if the compiler has rejected the sources.
var ErrNotCompiled = i18n.Errorf("javac has failed")

// ErrNoJDK is wrapped by the errors of FindJDK.
var ErrNoJDK error = noJDKError{exec.ErrNotFound}

// noJDKError marks an error as ErrNoJDK, and keeps its text.
type noJDKError struct{ error }

func (e noJDKError) Unwrap() error      { return e.error }
func (noJDKError) Is(target error) bool { return target == ErrNoJDK }

// Process is a running JVM, which cannot outlive this process.
type Process = proc.Process

// FindJDK finds Java of at least a major version, with its compiler. The result has no jars. The error says what to install.
func FindJDK(ctx context.Context, minMajor int) (*Distribution, error) {
	d := new(Distribution)
	if err := d.locateJava(ctx, minMajor); err != nil {
		return nil, noJDKError{err}
	}

	// The java of Java 8 is in the directory jre of its JDK.
	real, _ := filepath.EvalSymlinks(d.Java) // it has just run
	for _, dir := range []string{filepath.Dir(real), filepath.Join(filepath.Dir(real), "..", "..", "bin")} {
		if javac, err := exec.LookPath(filepath.Join(dir, "javac")); err == nil {
			d.javac = javac
			return d, nil
		}
	}

	err := i18n.Errorf("%s has no javac beside it; install a JDK, %d or newer, put it on PATH or set JAVA_HOME", d.Java, minMajor)
	return nil, noJDKError{err}
}

// Compile compiles the sources that match the patterns against jars, and returns the directory of the classes. The directory
// is in the user's cache, and is used again as long as the sources, the jars and the version of Java are the same. d must be
// from FindJDK.
func (d *Distribution) Compile(ctx context.Context, jars []string, sources fs.FS, patterns ...string) (string, error) {
	files, err := readSources(sources, patterns)
	if err != nil {
		return "", err
	}
	key, err := d.compilationKey(jars, files)
	if err != nil {
		return "", err
	}

	var cache Distribution
	if err := cache.setCacheDir("classes-" + key); err != nil {
		return "", err
	}
	if _, err := os.Stat(cache.Home); err == nil {
		return cache.Home, nil
	}

	// The directory gets its name only when it is complete, so processes may compile at the same time, or be killed.
	if err := os.MkdirAll(filepath.Dir(cache.Home), 0o755); err != nil {
		return "", i18n.Errorf("creating the directory for compiled classes: %w; set XDG_CACHE_HOME to a writable directory", err)
	}
	work, err := os.MkdirTemp(filepath.Dir(cache.Home), "compiling-")
	if err != nil {
		return "", i18n.Errorf("creating the directory for compiled classes: %w; set XDG_CACHE_HOME to a writable directory", err)
	}
	defer func() { _ = os.RemoveAll(work) }()

	classes := filepath.Join(work, "classes")
	if err := d.runCompiler(ctx, jars, files, work, classes); err != nil {
		return "", err
	}
	if err := os.Rename(classes, cache.Home); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", i18n.Errorf("keeping the compiled classes: %w", err)
	}
	return cache.Home, nil
}

type sourceFile struct {
	name string
	text []byte
}

func readSources(sources fs.FS, patterns []string) (files []sourceFile, err error) {
	for _, pattern := range patterns {
		names, err := fs.Glob(sources, pattern)
		if err != nil {
			return nil, err
		}

		for _, name := range names {
			text, err := fs.ReadFile(sources, name)
			if err != nil {
				return nil, err
			}
			files = append(files, sourceFile{path.Base(name), text})
		}
	}

	return files, nil
}

// compilationKey identifies the input of a compilation. A jar counts by its name and size, so that the key is the same in
// every copy of an image.
func (d *Distribution) compilationKey(jars []string, files []sourceFile) (string, error) {
	input := fmt.Appendln(nil, d.Major)
	for _, jar := range jars {
		info, err := os.Stat(jar)
		if err != nil {
			return "", err
		}
		input = fmt.Appendln(input, info.Name(), info.Size())
	}

	for _, file := range files {
		input = append(input, file.text...)
	}
	sum := sha256.Sum256(input)
	return fmt.Sprintf("%x", sum[:8]), nil
}

func (d *Distribution) runCompiler(ctx context.Context, jars []string, files []sourceFile, work, classes string) error {
	classpath := strings.Join(jars, string(filepath.ListSeparator))
	// An application's jars may have annotation processors and compiler plugins, which must not run
	// here. Without a processor path, javac loads plugins from the class path despite -proc:none.
	args := []string{
		"-proc:none", "-processorpath", work, "-nowarn", "-encoding", "UTF-8",
		"-sourcepath", work, "-cp", classpath, "-d", classes,
	}

	err := os.Mkdir(classes, 0o755)
	for _, file := range files {
		name := filepath.Join(work, file.name)
		args = append(args, name)
		err = errors.Join(err, os.WriteFile(name, file.text, 0o644))
	}
	if err != nil {
		return i18n.Errorf("writing the sources for javac: %w", err)
	}

	out, err := proc.Run(ctx, d.javac, args)
	if _, hasRejected := errors.AsType[*exec.ExitError](err); hasRejected {
		return i18n.Errorf("%w: %s", ErrNotCompiled, firstCompileError(out))
	}
	return err
}

func firstCompileError(output string) string {
	for line := range strings.Lines(output) {
		if _, cause, isError := strings.Cut(line, "error: "); isError {
			return strings.TrimSpace(cause)
		}
	}
	return proc.LastLines(output, 1)
}

// Start starts Java with arguments in a directory, to which its output goes too. It inherits files as the descriptors 3, 4
// and so on.
func (d *Distribution) Start(arguments []string, dir string, files ...*os.File) (*Process, error) {
	return proc.Start(proc.Config{
		Name:     "java",
		Argv:     append([]string{d.Java}, arguments...),
		Dir:      dir,
		LogFile:  filepath.Join(dir, "java.log"),
		Files:    files,
		OnThread: func(start func()) { start() },
	})
}
