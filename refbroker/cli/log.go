package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/spf13/cobra"
)

// Limits of the log files of one role.
const (
	maxLogBytes   = 100 << 20
	maxLogBackups = 10
)

// logFlags say where a node logs, and how much.
type logFlags struct{ level, dir string }

func (f *logFlags) registerLog(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.level, "log", "info", "log `LEVEL`: debug, info, warn or error")
	cmd.Flags().StringVar(&f.dir, "log-dir", "", "log to rotated files in `DIR`, such as broker.log, instead of standard error")
	completeFlag(cmd, "log", "debug", "info", "warn", "error")
}

// runNode runs a node until its command's context ends.
type runNode func(*cobra.Command, *slog.Logger) error

// withLog returns a RunE that calls run with the node's logger.
func (f *logFlags) withLog(run runNode) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error { return f.runAs(cmd, cmd.Name(), run) }
}

// runAs calls run with the logger of a role. A log file also gets the error that ends the node.
func (f *logFlags) runAs(cmd *cobra.Command, role string, run runNode) error {
	log, err := f.newLogger(cmd, role)
	if err != nil {
		return err
	}
	if err = run(cmd, log); err != nil && f.dir != "" {
		log.Error("exiting", "err", err)
	}
	return err
}

func (f *logFlags) newLogger(cmd *cobra.Command, role string) (*slog.Logger, error) {
	var level slog.Level
	if err := level.UnmarshalText([]byte(f.level)); err != nil {
		return nil, usagef("--log is %q, want debug, info, warn or error", f.level)
	}

	options := &slog.HandlerOptions{Level: level}
	if f.dir == "" {
		return slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), options)), nil
	}

	file := &logFile{path: filepath.Join(f.dir, role+".log"), maxBytes: maxLogBytes, fallback: cmd.ErrOrStderr()}
	if err := file.append(nil); err != nil {
		return nil, usagef("the log cannot be written: %w; fix the directory, or name another with --log-dir", err)
	}
	return slog.New(slog.NewTextHandler(file, options)).With("pid", os.Getpid()), nil
}

// announce prints a node's ready line. Operators also look for it in the log files, where Java writes it too.
func (f *logFlags) announce(cmd *cobra.Command, line string, logs ...*slog.Logger) error {
	if f.dir != "" {
		for _, log := range logs {
			log.Info(line)
		}
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), line)
	return err
}

// logFile is a log that is rotated by size: NAME becomes NAME.1, and so on up to maxLogBackups. Several processes may
// share it, as the brokers of one machine share broker.log, which rules out libraries such as lumberjack. It is opened
// for each line, so it also survives rotation or deletion by others.
type logFile struct {
	path     string
	maxBytes int64
	fallback io.Writer // gets the lines that the file does not take
	warnOnce sync.Once
}

func (l *logFile) Write(line []byte) (int, error) {
	err := l.append(line)
	if err == nil {
		return len(line), nil
	}
	l.warnOnce.Do(func() { fmt.Fprintf(l.fallback, "refbroker: writing the log: %v\n", err) }) //nolint:errcheck // see below
	return l.fallback.Write(line)
}

func (l *logFile) append(line []byte) (err error) {
	if err := os.MkdirAll(filepath.Dir(l.path), 0o755); err != nil {
		return err
	}

	f, err := os.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	if _, err := f.Write(line); err != nil {
		return err
	}

	written, err := f.Stat()
	if err != nil || written.Size() < l.maxBytes {
		return err
	}

	// Only the process that holds the lock of the current file rotates it. Nobody waits for the lock, because its
	// holder may be frozen.
	if syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) == nil {
		if current, err := os.Stat(l.path); err == nil && os.SameFile(current, written) {
			return l.rotate()
		}
	}

	return nil
}

func (l *logFile) rotate() error {
	backup := func(n int) string { return fmt.Sprintf("%s.%d", l.path, n) }
	for n := maxLogBackups - 1; n > 0; n-- {
		if err := os.Rename(backup(n), backup(n+1)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return os.Rename(l.path, backup(1))
}
