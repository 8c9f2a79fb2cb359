package target

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
)

// SingleGroup is the name of the one broker group that a system other than RocketMQ has.
const SingleGroup = "broker-a"

// Base is embedded by the adapters of the systems other than RocketMQ. It has methods of Adapter, Launcher and Inspector
// for a system that needs no files of the user, lacks nothing, checks its settings itself when it starts, and has no
// name servers.
type Base struct {
	Spec    *Spec
	Options Options
	Managed []string // the prefixes of the keys that the adapter sets itself
}

// CheckKey refuses the managed keys.
func (b *Base) CheckKey(key string, _ bool) error {
	if slices.ContainsFunc(b.Managed, func(prefix string) bool { return strings.HasPrefix(key, prefix) }) {
		return i18n.Errorf("%s is set by rmqbench itself: leave it out", key)
	}
	return nil
}

func (*Base) ReadFiles() []error                                { return nil }       //nolint:revive // see Adapter
func (*Base) CheckUser() error                                  { return nil }       //nolint:revive // see Adapter
func (*Base) Unsupported(string) i18n.Message                   { return i18n.None } //nolint:revive // see Adapter
func (*Base) CheckTopology() []error                            { return nil }       //nolint:revive // see Adapter
func (*Base) CheckSettings(context.Context, CheckOptions) error { return nil }       //nolint:revive // see Adapter
func (*Base) FixedPort(int) (int, error)                        { return 0, nil }    //nolint:revive // see Launcher
func (*Base) Groups(context.Context) ([]Group, error)           { return nil, nil }  //nolint:revive // see Inspector
func (*Base) FindControllers(context.Context, []Group) []string { return nil }       //nolint:revive // see Inspector
func (*Base) FetchOffsets(context.Context, *Roles)              {}                   //nolint:revive // see Inspector

// DiskUsage returns errors.ErrUnsupported.
func (*Base) DiskUsage(context.Context, string) (_, _ float64, _ error) {
	return 0, 0, errors.ErrUnsupported
}

// FormatSettings returns a line key=value for each setting, sorted.
func FormatSettings(settings map[string]string) (text []byte) {
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		text = fmt.Appendf(text, "%s=%s\n", key, settings[key])
	}
	return text
}
