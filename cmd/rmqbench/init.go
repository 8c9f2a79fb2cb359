package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/language"
)

func newInit(s *state) *cobra.Command {
	f := &runFlags{}
	d := &deriveFlags{}
	cmd := &cobra.Command{
		Use:   "init {NAME | --from-topic TOPIC} [FILE]",
		Short: "Write a built-in workload, or one like a topic's traffic, to a file",
		Long: "Write the built-in workload NAME to FILE, by default NAME.yaml, for editing. The file needs no other\n" +
			"file, and runs as it is. An existing file is never overwritten.\n\n" +
			"NAME may also be a workload file of the OpenMessaging Benchmark. It is then translated into\n" +
			"rmqbench's language, by default to my.yaml, so that you can add thresholds or faults.\n\n" +
			"With --from-topic, the workload resembles what a running RocketMQ cluster has stored: its rate\n" +
			"curve, queues, sizes, tags, keys, kinds of messages and consumer groups. The command only reads.\n" +
			"It writes no body, key or property value unless you add --with-messages.",
		Example: "  rmqbench init flashsale\n  rmqbench init quick my.yaml\n  rmqbench init 1-topic-16-partitions-1kb.yaml my.yaml\n" +
			"  rmqbench init --from-topic orders --namesrv 10.0.0.1:9876 --between \"2026-11-11 20:00,2026-11-11 21:00\" peak.yaml",
		Args:              wantArguments(cobra.MaximumNArgs(2), i18n.Sprintf("NAME and at most one FILE")),
		ValidArgsFunction: s.completeWorkload,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("from-topic") {
				if err := s.chooseTarget(cmd.Flags(), f, nil); err != nil {
					return err
				}
				return s.deriveWorkload(cmd.Context(), d, f, args)
			}

			if i := slices.IndexFunc(onlyWithTopic, cmd.Flags().Changed); i >= 0 {
				return usagef("--%s needs --from-topic", onlyWithTopic[i])
			}
			if len(args) == 0 {
				return usagef("want NAME, for example: rmqbench init flashsale\n%s", language.ListLibrary())
			}

			file, text, err := editableWorkload(args[0], language.Options{Set: f.set})
			if err != nil {
				return usageError(err)
			}
			if len(args) == 2 {
				file = args[1]
			}

			if err := createFile(file, text, 0o644); errors.Is(err, fs.ErrExist) {
				return usagef("%s exists already, and was not changed: name another file, as in `rmqbench init %s my-%s.yaml`",
					file, args[0], strings.TrimSuffix(filepath.Base(args[0]), ".yaml"))
			} else if err != nil {
				return usageError(err)
			}

			return s.printf("Wrote %s. Edit it, then: rmqbench run %s\n", file, file)
		},
	}

	settingsVar(cmd.Flags(), &f.set, "set",
		"override one value of the OpenMessaging Benchmark's workload or of the cluster's profile, `path=value`")
	d.register(cmd, f)
	return cmd
}

// editableWorkload returns the default file name and the text of a built-in workload, or of a translated one.
func editableWorkload(name string, opt language.Options) (file, text string, err error) {
	file, text, err = language.Standalone(name)
	if isFile(name) {
		if translated, failed := language.Import(name, opt); failed == nil || err != nil {
			return "my.yaml", translated, failed
		}
	}

	if err == nil && len(opt.Set) > 0 {
		err = i18n.Errorf("--set does not apply to a built-in workload: omit it, and edit the file")
	}
	return file, text, err
}

// createFile writes a file that must not exist. It leaves no partial file behind.
func createFile(name, text string, mode fs.FileMode) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}

	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
