package runner

import (
	"errors"
	"testing"

	"rmqbench/internal/setting/settingtest"
	"rmqbench/profiles"
)

// Every built-in profile gives the durability that is requested, or a stronger one, or refuses it.
func TestDurabilityOfLibrary(t *testing.T) {
	t.Parallel()

	for _, p := range profiles.Library() {
		if p.Kind == profiles.External || (p.HasJavaNodes() && p.IsRocketMQ()) { // Java's settings are checked against its jars
			continue
		}

		for _, level := range []profiles.Durability{"memory", "fsync", "replicated"} {
			started, opt, err := PrepareCluster(t.Context(), Options{
				Profile: p.Name, Set: settingtest.Flags("durability=" + string(level)), Console: asCommand,
			})
			if refused := level == "replicated" && p.Groups()["broker-a"] == 1; refused != errors.Is(err, ErrUsage) && p.IsRocketMQ() {
				t.Errorf("%s on %s: %v", level, p.Name, err)
			}
			if err != nil {
				continue
			}
			if p.Controllers() > 0 {
				opt.Overrides["enableControllerMode"] = "true" // as the running broker reports
			}

			got := started.Promise(opt.Overrides)
			if stronger := !p.IsRocketMQ() && got.Level != "memory" && level != "replicated"; (got.Level != level && !stronger) ||
				len(got.Settings) == 0 {
				t.Errorf("%s on %s gives %+v", level, p.Name, got)
			}
		}
	}
}
