package main

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/derive"
	"rmqbench/workloads/language"
	"rmqbench/workloads/runner"
)

// deriveFlags are the flags of `init --from-topic`, besides those that name the target.
type deriveFlags struct {
	topics       []string
	between      string
	withMessages bool
}

// onlyWithTopic are the flags of init that need --from-topic.
var onlyWithTopic = []string{"between", "with-messages", "namesrv", "endpoint", "profile"}

func (d *deriveFlags) register(cmd *cobra.Command, f *runFlags) {
	flags := cmd.Flags()
	flags.StringSliceVar(&d.topics, "from-topic", nil,
		"derive the workload from what a cluster has stored in this `TOPIC`; several with commas")
	flags.StringVar(&d.between, "between", "-1h,now", "the time range `FROM,TO`: local times, RFC 3339, now, or times before now")
	flags.BoolVar(&d.withMessages, "with-messages", false,
		"also write the sampled bodies, keys and properties to files, and send those")
	flags.StringVar(&f.profile, "profile", "", "`FILE` with the profile of the cluster")
	registerAddressFlags(flags)
	_ = flags.MarkHidden("endpoint") // it has just been added, and only earns an explanation: a proxy does not give offsets by time
}

// deriveWorkload writes the workload of `init --from-topic` to the file that args names, by default one named after the
// first topic.
func (s *state) deriveWorkload(ctx context.Context, d *deriveFlags, f *runFlags, args []string) error {
	if len(args) > 1 {
		return usagef("with --from-topic, the only argument is the FILE to write")
	} else if len(d.topics) == 0 || slices.Contains(d.topics, "") {
		return usagef("--%s wants a value", "from-topic")
	}

	file := language.ReduceName(d.topics[0]) + ".yaml"
	if len(args) == 1 {
		file = args[0]
	}
	if _, err := os.Lstat(file); err == nil { // known before the cluster is asked
		return errNameAnother(file)
	}

	cfg := derive.Config{Topics: d.topics}
	var err error
	if cfg.From, cfg.To, err = derive.ParseRange(d.between, time.Now()); err != nil {
		return usagef("--between: %w", err)
	}

	if d.withMessages {
		cfg.MessagesFile = func(topic string) string {
			return strings.TrimSuffix(filepath.Base(file), ".yaml") + "." + topic + ".jsonl"
		}
	}

	opt, err := s.baseOptions(f)
	if err != nil {
		return err
	}

	s.logf("Reading at most %d requests a second; the sample ends at about %d messages or %d MiB.\n",
		derive.RequestsPerSecond, derive.MaxSampleMessages, derive.MaxSampleBytes>>20)
	r, err := runner.Derive(ctx, opt, cfg)
	if err != nil {
		return err
	}

	written, err := writeDerived(file, r)
	if err != nil {
		return err
	}

	lines := []i18n.Message{i18n.Sprintf("Found %d {message|messages} from %s to %s, and sampled %d of them, "+
		"with %d {request|requests}.",
		r.Messages, r.From.Local().Format(time.DateTime), r.To.Local().Format(time.DateTime), r.Sampled, r.Requests)}
	for _, note := range r.Notes {
		lines = append(lines, i18n.Sprintf("Note: %s", note))
	}

	return s.printf("%s",
		asLines(append(lines, i18n.Sprintf("Wrote %s. Check it with: rmqbench validate %s", strings.Join(written, ", "), file))))
}

func errNameAnother(file string) error {
	return usagef("%s exists already, and was not changed: name another FILE", file)
}

// writeDerived writes all files of a workload, or none, and returns their names. Only the user may read those with messages.
func writeDerived(file string, r *derive.Result) (written []string, err error) {
	write := func(name, text string, mode fs.FileMode) {
		if err != nil {
			return
		}
		if err = createFile(name, text, mode); errors.Is(err, fs.ErrExist) {
			err = errNameAnother(name)
		} else if err == nil {
			written = append(written, name)
		}
	}

	write(file, r.Text, 0o644)

	for _, name := range slices.Sorted(maps.Keys(r.Files)) {
		write(filepath.Join(filepath.Dir(file), name), string(r.Files[name]), 0o600)
	}

	if err == nil {
		return written, nil
	}

	for _, name := range written {
		err = errors.Join(err, os.Remove(name))
	}

	return nil, usageError(err)
}
