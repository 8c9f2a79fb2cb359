package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/inspect"
)

// errDamaged makes the exit code of verify 1. The findings are already printed.
var errDamaged = errors.New("the store has errors")

// storeFlags are the flags of the commands that read a store.
type storeFlags struct {
	configFile string
	json       bool
}

func storeCommand() *cobra.Command {
	var f storeFlags
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Inspect the store directory of a Go or Java broker",
		Long: `store reads the directory that storePathRootDir names, without changing it. verify
checks every file and every reference between files, dump prints records, consume
queue entries and index entries, and stats counts them. It is meant for a stopped
broker; the files of a running one may change while they are read.`,
		Example: `  refbroker store verify ~/store
  refbroker store dump records ~/store --topic Orders --limit 10
  refbroker store stats ~/store`,
		Args: noArgs,
		RunE: showHelp,
	}

	cmd.PersistentFlags().StringVarP(&f.configFile, "configFile", "c", "",
		"the broker's configuration `FILE`; needed if it moves the commit log or changes the index sizes")
	cmd.PersistentFlags().BoolVar(&f.json, "json", false, "print JSON")
	cmd.AddCommand(verifyCommand(&f), dumpCommand(&f), statsCommand(&f))
	return cmd
}

// open opens the store in the directory that args or the configuration file name.
func (f *storeFlags) open(args []string) (*inspect.Directory, error) {
	cfg := inspect.DefaultSettings()
	if f.configFile != "" {
		cfg.StorePathRootDir, cfg.EnableLmq = filepath.Join(conf.Home(), "store"), false // as for a broker
		p, err := conf.Load(f.configFile)
		if err != nil {
			return nil, usagef("configuration file %s cannot be read: %w; check the path given with -c", f.configFile, err)
		}
		p.CutComments()
		conf.Apply(p, &cfg)
	}

	if len(args) > 0 {
		cfg.MoveTo(args[0])
	}
	if cfg.StorePathRootDir == "" {
		return nil, usagef("no store given: pass its directory, or the broker's configuration file with -c")
	}
	if cfg.MaxHashSlotNum < 1 || cfg.MaxIndexNum < 2 {
		return nil, usagef("maxHashSlotNum is %d and maxIndexNum is %d in %s, want at least 1 and 2",
			cfg.MaxHashSlotNum, cfg.MaxIndexNum, f.configFile)
	}

	dir, err := inspect.Open(cfg)
	if errors.Is(err, inspect.ErrNoStore) {
		return nil, usageError{err}
	}
	return dir, err
}

// atMostOneDir accepts one argument DIR, or none when -c names the store.
func atMostOneDir(cmd *cobra.Command, args []string) error {
	if len(args) > 1 {
		return usagef("want one directory, got %s; see %s --help", strings.Join(args, " "), cmd.CommandPath())
	}
	return nil
}

// withStore returns a RunE that opens the store and calls run. It returns as soon as the command's context ends,
// even during a read: a store may be large, and reading needs no cleanup.
func (f *storeFlags) withStore(run func(*cobra.Command, *inspect.Directory) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		done := make(chan error, 1)
		go func() {
			dir, err := f.open(args)
			if err == nil {
				err = run(cmd, dir)
			}
			done <- err
		}()

		select {
		case err := <-done:
			if errors.Is(err, syscall.EPIPE) { // the reader of the output has exited, as head does
				return nil
			}
			if cmd.Context().Err() == nil {
				return err
			}
		case <-cmd.Context().Done():
		}

		return errors.New("interrupted")
	}
}

func verifyCommand(f *storeFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "verify [DIR]",
		Short: "Check every file and every reference between files; exit code 1 if something is damaged",
		Example: `  refbroker store verify ~/store
  refbroker store verify -c broker.conf --json`,
		Args: atMostOneDir,
		RunE: f.withStore(func(cmd *cobra.Command, dir *inspect.Directory) error {
			report, err := inspect.Verify(cmd.Context(), dir, progressTo(cmd.ErrOrStderr()))
			if err != nil {
				return fmt.Errorf("verify %s: %w", dir.Root, err)
			}

			err = printResult(f, cmd.OutOrStdout(), report, printReport)
			if !report.Sound { // even if the report could not be written
				return fmt.Errorf("%w: %d in %s, see above", errDamaged, report.Errors, report.Dir)
			}
			return err
		}),
	}
}

// progressTo prints every second how much of the store has been read.
func progressTo(w io.Writer) inspect.Progress {
	return func(done, total int64) {
		fmt.Fprintf(w, "read %d of at most %d MB of the commit log\n", done>>20, total>>20) //nolint:errcheck // progress is optional
	}
}

// printResult writes v as JSON if the flag says so, else with text.
func printResult[T any](f *storeFlags, w io.Writer, v T, text func(io.Writer, T) error) error {
	if !f.json {
		return text(w, v)
	}
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

func printReport(w io.Writer, r *inspect.Report) error {
	for _, f := range r.Findings {
		at := ""
		if f.Offset != nil {
			at = fmt.Sprintf(" byte %d", *f.Offset)
		}
		fmt.Fprintf(w, "%-7s %s%s: %s\n", f.Level, f.File, at, f.What) //nolint:errcheck // the last write returns it
	}

	printMessages(w, "damaged", r.Damaged)
	printMessages(w, "lost", r.Lost)
	verdict := "sound"
	if !r.Sound {
		verdict = "damaged"
	}

	_, err := fmt.Fprintf(w,
		"%s: %d errors, %d warnings; commit log %d to %d with %d records of %d bytes, %d queues with %d units, %d keys\n",
		verdict, r.Errors, r.Warnings, r.Begin, r.End, r.Records, r.Bytes, r.Queues, r.Units, r.Keys)
	return err
}

func printMessages(w io.Writer, state string, all inspect.MessageRanges) {
	for _, m := range all {
		//nolint:errcheck // the last write returns it
		fmt.Fprintf(w, "%-7s topic %s queue %d offsets %d to %d\n", state, m.Topic, m.Queue, m.First, m.Last)
	}
}

type dumpFunc func(d *inspect.Dump, dir *inspect.Directory, out, errs io.Writer) error

// toStdout adapts a dump that writes nothing to standard error.
func toStdout(dump func(*inspect.Dump, *inspect.Directory, io.Writer) error) dumpFunc {
	return func(d *inspect.Dump, dir *inspect.Directory, out, _ io.Writer) error { return dump(d, dir, out) }
}

// dumpKinds are the subcommands of dump.
var dumpKinds = []struct {
	use, short, example string
	run                 dumpFunc
}{
	{"records", "Print commit log records; --from is a physical offset", "--from 1024 --limit 20 --body", dumpRecords},
	{"queue", "Print consume queue entries; --from is a queue offset", "--topic Orders --queue 0", dumpQueue},
	{"index", "Print index entries; --from is an entry number", "--key 'Orders#42'", toStdout((*inspect.Dump).Index)},
	{"checkpoint", "Print the checkpoint", "", toStdout((*inspect.Dump).Checkpoint)},
	{"timer", "Print timer log entries; --from is a byte offset", "", toStdout((*inspect.Dump).Timer)},
}

func dumpCommand(f *storeFlags) *cobra.Command {
	var d inspect.Dump
	dump := &cobra.Command{
		Use:   "dump",
		Short: "Print records, consume queue entries, index entries, the checkpoint or timers",
		Example: `  refbroker store dump records ~/store --topic Orders --limit 10
  refbroker store dump queue ~/store --topic Orders --queue 0`,
		Args: noArgs,
		RunE: showHelp,
	}

	flags := dump.PersistentFlags()
	flags.Int64Var(&d.From, "from", 0, "position to start from")
	flags.Int64Var(&d.Limit, "limit", 0, "maximum number of lines; 0 for all")
	flags.StringVar(&d.Topic, "topic", "", "only records or entries of this `TOPIC`")
	flags.Int32Var(&d.Queue, "queue", -1, "only those of this queue `ID`")
	flags.StringVar(&d.Key, "key", "", "index entries of this `TOPIC#KEY`")
	flags.BoolVar(&d.Body, "body", false, "print the bodies of records")

	for _, kind := range dumpKinds {
		dump.AddCommand(&cobra.Command{
			Use:     kind.use + " [DIR]",
			Short:   kind.short,
			Args:    atMostOneDir,
			Example: strings.TrimRight("  refbroker store dump "+kind.use+" ~/store "+kind.example, " "),
			RunE: f.withStore(func(cmd *cobra.Command, dir *inspect.Directory) error {
				keyLacksTopic := d.Key != "" && !strings.Contains(d.Key, "#")
				if d.From < 0 || d.Limit < 0 || d.Queue < -1 || keyLacksTopic {
					return usagef("--from is %d, --limit is %d, --queue is %d and --key is %q: "+
						"numbers are not negative, a key is TOPIC#KEY; see %s --help",
						d.From, d.Limit, d.Queue, d.Key, cmd.CommandPath())
				}

				d.JSON = f.json
				if err := kind.run(&d, dir, cmd.OutOrStdout(), cmd.ErrOrStderr()); err != nil {
					return fmt.Errorf("dump %s: %w", dir.Root, err)
				}
				return nil
			}),
		})
	}

	return dump
}

func dumpRecords(d *inspect.Dump, f *inspect.Directory, out, errs io.Writer) error {
	end, why, err := d.Records(f, out)
	if err == nil && why != nil {
		_, err = fmt.Fprintf(errs, "the log ends at byte %d: %v\n", end, why)
	}
	return err
}

func dumpQueue(d *inspect.Dump, f *inspect.Directory, out, _ io.Writer) error {
	if d.Topic == "" || d.Queue < 0 {
		return usagef("no queue given: pass --topic and --queue")
	}
	return d.Units(f, out)
}

func statsCommand(f *storeFlags) *cobra.Command {
	return &cobra.Command{
		Use:   "stats [DIR]",
		Short: "Count messages, bytes and lag by topic and group, and the space they take",
		Example: `  refbroker store stats ~/store
  refbroker store stats ~/store --json`,
		Args: atMostOneDir,
		RunE: f.withStore(func(cmd *cobra.Command, dir *inspect.Directory) error {
			stats, err := dir.Stats()
			if err != nil {
				return fmt.Errorf("count %s: %w", dir.Root, err)
			}
			return printResult(f, cmd.OutOrStdout(), stats, printStats)
		}),
	}
}

func printStats(w io.Writer, s *inspect.Stats) error {
	state := "closed in order"
	if s.Crashed {
		state = "not closed in order"
	}
	if s.Running {
		state = "open in a broker"
	}

	fmt.Fprintf(w, "%s: %s; commit log %d to %d in %d files, %d messages in queues\n\n", //nolint:errcheck // Flush returns it
		s.Dir, state, s.Begin, s.End, s.LogFiles, s.Messages)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	printRow(t, "PART", "FILES", "LENGTH", "ON DISK")

	for _, u := range s.Disk {
		printRow(t, u.Part, u.Files, u.Length, u.Blocks)
	}

	printRow(t, "\nTOPIC", "QUEUES", "MESSAGES", "BYTES", "FIRST", "LAST")

	for _, topic := range s.Topics {
		printRow(t, topic.Topic, topic.Queues, topic.Messages, topic.Bytes, formatMillis(topic.First), formatMillis(topic.Last))
	}

	printRow(t, "\nGROUP", "TOPIC", "LAG")

	for _, g := range s.Groups {
		printRow(t, g.Group, g.Topic, g.Lag)
	}

	printRow(t, "\nINDEX", "KEYS", "SLOTS", "FROM", "TO")

	for _, x := range s.Indexes {
		printRow(t, x.Path, max(x.Count-1, 0), x.SlotCount, formatMillis(x.BeginTime), formatMillis(x.EndTime))
	}

	return t.Flush()
}

func printRow(w io.Writer, cells ...any) {
	fmt.Fprintf(w, strings.Repeat("%v\t", len(cells)-1)+"%v\n", cells...) //nolint:errcheck // Flush returns it
}

// formatMillis formats a time in ms since 1970, "-" for 0.
func formatMillis(ms int64) string {
	if ms <= 0 {
		return "-"
	}
	return time.UnixMilli(ms).Local().Format("2006-01-02 15:04:05")
}
