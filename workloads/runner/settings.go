package runner

import (
	"rmqbench/internal/setting"
	"rmqbench/workloads/internal/diagnosis"
	"rmqbench/workloads/internal/inforce"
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
	return overrides.Config{Profile: o.Profile, Settings: o.Set, GoSchema: o.NodeSchema, Download: o.Download, Notice: o.Notice}
}

// recordSettings verifies and records the settings that the running nodes report, and returns those that determine when
// messages are due. written holds the configuration files of started nodes.
func (r *run) recordSettings(written map[string]string) (timing map[string]string, err error) {
	record := &r.result.Profile
	cluster := inforce.Cluster{
		Profile:   r.Profile,
		Written:   written,
		Overrides: r.brokers.Overrides,
		Declared:  r.brokers.Declared,
		Nodes:     r.result.Nodes,
	}

	if record.Ignored, err = cluster.Verify(r.Plan); err != nil {
		return nil, err
	}
	if m := diagnosis.DescribeSettings(cluster.Nodes); !m.IsZero() {
		r.warn(m)
	}
	if timing, err = cluster.Timing(r.Plan, r.protocol()); err != nil {
		return nil, err
	}

	record.Settings = cluster.RecordedSettings()
	durability, warning, err := cluster.Durability()
	record.Durability = durability
	if !warning.IsZero() {
		r.warn(warning)
	}
	return timing, err
}
