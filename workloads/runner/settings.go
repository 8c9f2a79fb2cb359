package runner

import (
	"rmqbench/internal/setting"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/gonode"
	"rmqbench/workloads/internal/overrides"
)

type (
	// Setting changes one value of the workload, of the profile, or of the nodes or clients. Its path decides which, as
	// docs/reference/workloads.md describes under Overrides. Errors name it by its Origin.
	Setting = setting.Setting
	// Settings apply in their order, so that a later one overrides an earlier one.
	Settings = setting.List
)

// ParseSettings returns a setting for each PATH=VALUE, such as "scale=0.5" or "broker.flushDiskType=SYNC_FLUSH". Prepare
// reports the invalid ones.
func ParseSettings(texts ...string) Settings { return setting.ParseAll("", texts...) }

func (o *Options) overridesConfig() overrides.Config {
	return overrides.Config{
		Profile:    o.Profile,
		Settings:   o.Set,
		GoSchema:   gonode.Schema{},
		ClientKeys: drivers.ClientKeys,
		Download:   o.Nodes.Download,
		Notice:     o.Console.Notice,
	}
}
