// Package settingtest builds settings for tests. It has no state.
package settingtest

import (
	"strings"

	"rmqbench/internal/setting"
)

// Flags returns the settings that these values of --set give.
func Flags(texts ...string) setting.List { return setting.ParseAll(setting.SetFlag, texts...) }

// Recorded returns settings as the record of a run has them. A path that begins with no scope belongs to the workload.
func Recorded(texts ...string) setting.List {
	all := Flags(texts...)
	for i := range all {
		all[i].Scope = setting.Workload
		for _, scope := range []setting.Scope{setting.Profile, setting.Broker, setting.Proxy, setting.Client} {
			if strings.HasPrefix(all[i].Path, scope.Qualify("")) {
				all[i].Scope = scope
			}
		}
	}

	return all
}
