package target

import (
	"context"
	"maps"

	"rmqbench/results/i18n"
)

// PeerGroup is the name of the one broker group of a peer.
const PeerGroup = "broker-a"

// Base is embedded by the adapters of peers. It has the methods of Adapter for a system that needs no files of the
// user, lacks nothing, and checks its settings itself when it starts.
type Base struct {
	Spec    *Spec
	Options Options
}

// NodeSettings returns the settings of a node: the profile's, overridden by the node's own and by Options.Overrides.
func (b *Base) NodeSettings(node int) map[string]string {
	all := map[string]string{}
	maps.Copy(all, b.Spec.Settings)
	maps.Copy(all, b.Spec.Nodes[node].Settings)
	maps.Copy(all, b.Options.Overrides)
	return all
}

func (*Base) CheckKey(string, bool) error                       { return nil }       //nolint:revive // see Adapter
func (*Base) ReadFiles() []error                                { return nil }       //nolint:revive // see Adapter
func (*Base) CheckUser() error                                  { return nil }       //nolint:revive // see Adapter
func (*Base) Unsupported(string) i18n.Message                   { return i18n.None } //nolint:revive // see Adapter
func (*Base) CheckTopology() []error                            { return nil }       //nolint:revive // see Adapter
func (*Base) CheckSettings(context.Context, CheckOptions) error { return nil }       //nolint:revive // see Adapter
