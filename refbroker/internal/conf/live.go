package conf

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"rmqbench/refbroker/protocol"
)

// ErrBlacklisted means that a setting must not be changed at run time.
var ErrBlacklisted = errors.New("can not update config in black list")

// Live is a configuration that can change at run time (Java: Configuration). Get returns an immutable snapshot
// without locking. It is safe for concurrent use once Check and Dynamic are set.
type Live[T any] struct {
	// Check, if set, is called by Update with the new configuration. It may normalize it, or return an error to
	// reject it.
	Check func(next *T) error
	// Dynamic has the keys that Update may change, which are those that the node reads at each use. So a new
	// setting cannot be changed at run time until somebody has made sure that the change takes effect.
	Dynamic []string

	current atomic.Pointer[T]

	mu       sync.Mutex // held while the configuration changes
	extra    map[string]string
	explicit map[string]bool // keys that were set in the file or by an update
}

// NewLive returns a live configuration with a copy of *v. file, which may be nil, is the file that v was read
// from. As in Java, its unknown keys are kept and shown.
func NewLive[T any](v *T, file *Properties) *Live[T] {
	l := &Live[T]{extra: map[string]string{}, explicit: map[string]bool{}}
	own := *v
	l.current.Store(&own)

	if file != nil {
		known := indexFields([]any{&own})
		for _, e := range file.Entries {
			if _, ok := known[e.Key]; ok {
				l.explicit[e.Key] = true
			} else {
				l.extra[e.Key] = e.Value
			}
		}
	}

	return l
}

// Get returns the current configuration. Do not change it.
func (l *Live[T]) Get() *T { return l.current.Load() }

// Update changes all settings in p, or returns an error and changes none. The error is ErrBlacklisted for a key in
// blacklist. Other reasons are a value that cannot be read, a failure of Check, and a new value for a key that is
// unknown or not in Dynamic: success would say that it has taken effect.
func (l *Live[T]) Update(p *Properties, blacklist ...string) error {
	for _, e := range p.Entries {
		if slices.Contains(blacklist, e.Key) {
			return fmt.Errorf("%s: %w", e.Key, ErrBlacklisted)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	next := *l.current.Load()
	for _, problem := range Apply(p, &next) {
		value, _ := p.Get(problem.Key)
		if old, shown := l.extra[problem.Key]; !shown || old != value {
			return fmt.Errorf("%s: %s", problem.Key, problem.Reason)
		}
	}

	before, after := Values(l.Get()), Values(&next) // before Check normalizes them

	if l.Check != nil {
		if err := l.Check(&next); err != nil {
			return err
		}
	}

	for _, e := range p.Entries {
		if before[e.Key] != after[e.Key] && !slices.Contains(l.Dynamic, e.Key) {
			return StaticError(e.Key)
		}
	}

	for _, e := range p.Entries {
		l.explicit[e.Key] = true
	}

	l.current.Store(&next)
	return nil
}

// StaticError returns the error for an update of what a node reads only when it starts.
func StaticError(what string) error {
	return fmt.Errorf("%s does not change at run time: change it in the configuration file and start the node again", what)
}

// ServeUpdate applies the body of an UPDATE_…_CONFIG request from the address remote, and returns the
// response, with Java's remarks. It saves the new settings to path, unless that is empty. A failed save
// is only logged, because the change is in force until the process ends.
func (l *Live[T]) ServeUpdate(
	log *slog.Logger, remote netip.AddrPort, body []byte, path string, blacklist []string,
) *protocol.Command {
	if len(body) == 0 {
		return &protocol.Command{}
	}

	p, err := Parse("request of "+remote.String(), body)
	if err != nil {
		return &protocol.Command{Status: protocol.RespSystemError, Remark: "string2Properties error"}
	}

	err = l.Update(p, blacklist...)
	if errors.Is(err, ErrBlacklisted) {
		return &protocol.Command{Status: protocol.RespNoPermission, Remark: "Can not update config in black list."}
	}
	if err != nil {
		return &protocol.Command{Status: protocol.RespInvalidParameter, Remark: err.Error()}
	}

	if path != "" {
		if err := l.Save(path); err != nil {
			log.Error("configuration not saved", "err", err)
		}
	}

	return &protocol.Command{}
}

// Lines returns the settings as sorted key=value lines, without passwords. As in Java, empty settings and TLS
// settings are left out unless they were set explicitly. They also come from the environment and from the
// machine's shared TLS file, which a saved line would override permanently.
func (l *Live[T]) Lines() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return formatPublic(l.values())
}

// values returns the settings of Lines with the passwords. The caller holds mu.
func (l *Live[T]) values() map[string]string {
	values := maps.Clone(l.extra)
	for key, value := range Values(l.Get()) {
		if l.explicit[key] || (value != "" && !strings.HasPrefix(key, "tls.")) {
			values[key] = value
		}
	}
	return values
}

// Save writes the settings, with passwords, to a file that Load can read, as Overwrite does. Only its owner can
// read a new file that has a password.
func (l *Live[T]) Save(path string) error {
	if path == "" {
		return errors.New("save configuration: no path is set")
	}

	l.mu.Lock()
	defer l.mu.Unlock()

	values := l.values()
	mode := fs.FileMode(0o644)
	for key, value := range values {
		if isSecret(key, value) {
			mode = 0o600
		}
	}

	if err := overwrite(path, []byte(formatEscaped(values)), mode); err != nil {
		return fmt.Errorf("save configuration: %w", err)
	}
	return nil
}

// Overwrite replaces the file at path atomically. A symbolic link stays a link, and the file keeps its mode; a
// new file is world-readable.
//
// If the rename is impossible, for example because the file itself is a mount point, Overwrite writes into the
// old file. It does not do that when the disk is full, because the content would be lost.
func Overwrite(path string, data []byte) error { return overwrite(path, data, 0o644) }

// overwrite is Overwrite with the mode of a new file.
func overwrite(path string, data []byte, mode fs.FileMode) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	if info, err := os.Stat(path); err == nil {
		mode = info.Mode().Perm()
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}

	err := Replace(path, data, mode)
	if err == nil || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return err
	}
	return os.WriteFile(path, data, mode)
}

// Replace writes a new file and renames it to path, so that a crash leaves the old content
// or the new one. The file never has more than the permissions in mode.
func Replace(path string, data []byte, mode fs.FileMode) error {
	next := path + ".tmp"
	f, err := os.OpenFile(next, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err == nil {
		err = f.Chmod(mode) // the file may have existed, or the umask has removed some bits
		if err == nil {
			_, err = f.Write(data)
		}
		err = errors.Join(err, f.Sync(), f.Close())
	}

	if err == nil {
		err = os.Rename(next, path)
	}
	if err != nil {
		os.Remove(next) //nolint:errcheck // a left-over file does no harm
	}
	return err
}

// BlackList splits the value of configBlackList.
func BlackList(value string, more ...string) []string {
	return append(strings.Split(value, ";"), more...)
}
