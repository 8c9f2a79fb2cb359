package runner

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"rmqbench/internal/option"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/overrides"
	"rmqbench/workloads/internal/usage"
)

// Matrix lists the variants of a comparison: every combination of a profile, a driver and one value of each varied
// setting. If some profiles have Java nodes, the java.* settings apply only to these profiles. Likewise, if some of
// these profiles run RocketMQ, java.version applies only to them.
type Matrix struct {
	Profiles, Drivers []string
	// Vary has settings whose values list alternatives, as in "scale=1,2". A path may be the plain name of a broker setting.
	Vary Settings
}

// Prepare returns a job for each variant of base. Each job's Options.Out is a relative directory that is named after
// the variant. Use Job.WithOut to choose the final location.
func (m Matrix) Prepare(ctx context.Context, base Options) (jobs []*Job, err error) {
	defer func() { err = base.Console.addOptions(err) }()

	axes, err := overrides.ParseAxes(ctx, base.Workload, base.overridesConfig(), m.Vary)
	if err != nil {
		return nil, UsageError(err)
	}

	for _, profile := range m.Profiles {
		common := overrides.ForProfile(base.Set, profile, m.Profiles)
		for _, driver := range m.Drivers {
			for _, varied := range axes.Combinations(profile, m.Profiles) {
				if _, err := drivers.Find(driver, base.OwnDrivers...); err != nil || profile == "" { // an empty name is no default
					return nil, cmp.Or(err, usage.Errorf("%s lists an empty name", option.Profile))
				}

				o := base
				o.Profile = profile
				o.Driver = driver
				o.Set = slices.Concat(common, varied)
				j, err := Prepare(ctx, o)
				if err != nil {
					return nil, axes.Explain(err)
				}

				dir := overrides.VariantDir(profile, j.Options.Driver, j.Options.Set[len(common):])
				jobs = append(jobs, j.WithOut(dir))
			}
		}
	}

	return jobs, checkDistinct(jobs)
}

// checkDistinct rejects variants whose runs could not be distinguished afterwards.
func checkDistinct(jobs []*Job) error {
	byName := map[string]string{}
	byDir := map[string]bool{}
	for _, j := range jobs {
		o := &j.Options
		name := strings.Join(append([]string{j.Profile.Name, o.Driver}, o.Set.Strings()...), "\x00")
		switch other, known := byName[name]; {
		case known && other == o.Profile:
			return usage.Errorf("%s is named twice; to compare it with itself, name it once and add --aa to `rmqbench compare`", o.Profile)
		case known:
			return usage.Errorf("the clusters %s and %s are both called %s: give one of them another `name`", other, o.Profile,
				j.Profile.Name)
		case byDir[o.Out]:
			return usage.Errorf("two variants would be saved in one directory, %s: rename one of the files", o.Out)
		}

		byName[name] = o.Profile
		byDir[o.Out] = true
	}

	return nil
}
