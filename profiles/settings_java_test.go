//go:build java

package profiles_test

import (
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/profilestest"
)

// The settings are read from real jars. Those of the library, which runs do not check, exist.
func TestSettingsOfRealJars(t *testing.T) {
	t.Parallel()

	profilestest.JavaDistribution(t)

	for _, p := range profiles.Library() {
		if p.Kind != profiles.Java || !p.IsRocketMQ() {
			continue
		}

		check := func(settings map[string]string) error {
			return p.CheckSettings(t.Context(), profiles.CheckOptions{
				Overrides: []profiles.Overrides{{Source: i18n.Plain("test"), Values: settings}}, Download: true,
			})
		}

		valid := map[string]string{"transferMsgByHeap": "false", "serverSelectorThreads": "2"}
		if !strings.HasPrefix(p.Java.Version, "4.") {
			valid["authenticationEnabled"] = "true"
			valid["tieredStorageLevel"] = "FORCE"
		}
		if err := check(valid); err != nil {
			t.Errorf("%s: %v", p.Name, err)
		}

		err := check(map[string]string{"flushDiskTyp": "SYNC_FLUSH", "flushDiskType": "SYNC"})
		if err == nil || !strings.Contains(err.Error(), "did you mean flushDiskType?") ||
			!strings.Contains(err.Error(), "none of SYNC_FLUSH, ASYNC_FLUSH") {
			t.Errorf("%s: %v", p.Name, err)
		}
	}
}
