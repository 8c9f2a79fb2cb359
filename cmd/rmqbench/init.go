package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"rmqbench/results/i18n"
	"rmqbench/workloads"
)

func newInit(s *state) *cobra.Command {
	var opt workloads.Options
	cmd := &cobra.Command{
		Use:   "init NAME [FILE]",
		Short: "Write a built-in workload to a file, for editing",
		Long: "Write the built-in workload NAME to FILE, by default NAME.yaml, for editing. The file needs no other\n" +
			"file, and runs as it is. An existing file is never overwritten.\n\n" +
			"NAME may also be a workload file of the OpenMessaging Benchmark. It is then translated into\n" +
			"rmqbench's language, by default to my.yaml, so that you can add thresholds or faults.",
		Example:           "  rmqbench init flashsale\n  rmqbench init quick my.yaml\n  rmqbench init 1-topic-16-partitions-1kb.yaml my.yaml",
		Args:              wantArguments(cobra.MaximumNArgs(2), i18n.Sprintf("NAME and at most one FILE")),
		ValidArgsFunction: s.completeWorkload,
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usagef("want NAME, for example: rmqbench init flashsale\n%s", workloads.ListLibrary())
			}
			file, text, err := editableWorkload(args[0], opt)
			if err != nil {
				return usageError(err)
			}
			if len(args) == 2 {
				file = args[1]
			}
			if err := createFile(file, text); errors.Is(err, fs.ErrExist) {
				return usagef("%s exists already, and was not changed: name another file, as in `rmqbench init %s my-%s.yaml`",
					file, args[0], strings.TrimSuffix(filepath.Base(args[0]), ".yaml"))
			} else if err != nil {
				return usageError(err)
			}
			return s.printf("Wrote %s. Edit it, then: rmqbench run %s\n", file, file)
		},
	}
	cmd.Flags().StringArrayVar(&opt.Set, "set", nil, "override one value of the OpenMessaging Benchmark's workload, `path=value`")
	return cmd
}

// editableWorkload returns the default file name and the text of a built-in workload, or of a translated one.
func editableWorkload(name string, opt workloads.Options) (file, text string, err error) {
	file, text, err = workloads.Standalone(name)
	if isFile(name) {
		if translated, failed := workloads.Import(name, opt); failed == nil || err != nil {
			return "my.yaml", translated, failed
		}
	}
	if err == nil && len(opt.Set) > 0 {
		err = i18n.Errorf("--set does not apply to a built-in workload: omit it, and edit the file")
	}
	return file, text, err
}

// createFile writes a file that must not exist. It leaves no partial file behind.
func createFile(name, text string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	return nil
}
